// Package images keeps the images that services need, and passes them between nodes.
//
// # Map
//
//   - archive: sends an image's archive to a node, without the layers that it has
//   - build: runs the user's builder, and brings the image to the cluster
//   - imagecheck: warnings about a service's images, for commands and doctor
//   - onnode: reports a node's images, removes unused ones, and reads them from other nodes
//   - onleader: knows who has and who needs each image, signs permits, and looks up platforms
//
// Elsewhere: internal/runtime/imagename, internal/runtime/registryauth,
// spec/imageneed.go, internal/state/fetch.go, internal/state/variants.go, internal/runtime/container, cmd/shoal/internal/imagecmd,
// integration/image*_test.go.
//
// Manual: docs/guides/images.md.
package images
