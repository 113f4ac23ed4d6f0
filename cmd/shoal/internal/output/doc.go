// Package output prints lists and single objects as tables, as JSON or by templates, with Docker's flags for that.
package output
