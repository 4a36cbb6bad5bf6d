// The kubelet API's image endpoints, used by `skiff image`.
#pragma once

#include "skiff/lib/http/server.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::kubelet {

// GET /images lists images, and /images/pulls the progress of pulls. POST takes
// /images/import?path=&name=, /images/pull?ref=, /images/tag?ref=&to= and /images/rm?ref=.
// An import with &origin=host is a copy of the host's image (runtime::TagOrigin). With ?upload=ID
// in place of the path, it takes the bodies that were posted to /images/upload?id=ID&offset=.
Task<http::Response> handle_images(runtime::ImageService* images, http::Request request);

// True for the paths that send_layer() serves.
bool is_layer_path(std::string_view path);
// True for every path of the image API, including those of layers.
bool is_image_path(std::string_view path);
// GET /images/layers/DIFFID/DIGEST?from=OFFSET&image=NAME: a compressed layer, for another node.
// The pointers must outlive the task.
Task<void> send_layer(BlockingPool* blocking, runtime::ImageService* images, http::Request request,
                      http::Exchange* exchange);

}  // namespace skiff::kubelet
