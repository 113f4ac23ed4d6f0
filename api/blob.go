package api

// WithoutDataHeader is set in ListBlobs requests to get secrets and configs without their
// data, which can be 1 MB each.
const WithoutDataHeader = "Shoal-Without-Data"
