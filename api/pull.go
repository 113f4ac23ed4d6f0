package api

// PullBuild is the pull policy of an ImageResolveRequest for an image that its user builds. A loaded image then always wins.
const PullBuild = "build"
