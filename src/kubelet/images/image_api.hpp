// The kubelet API's image endpoints, used by `skiff image`.
#pragma once

#include "skiff/http/server.hpp"
#include "skiff/runtime/images.hpp"

namespace skiff::kubelet {

// GET /images lists, /images/pulls says how far pulls are; POST /images/import?path=&name=,
// /images/pull?ref=, /images/tag?ref=&to=, /images/rm?ref=.
Task<http::Response> handle_images(runtime::ImageService* images, http::Request request);

// GET /images/layers/DIFFID/DIGEST?from=OFFSET&image=NAME: a compressed layer, for another node.
// All outlive the call.
bool is_layer_path(std::string_view path);
// True for every path of the image API, including those of layers.
bool is_image_path(std::string_view path);
Task<void> send_layer(BlockingPool* blocking, runtime::ImageService* images, http::Request request,
                      http::Exchange* exchange);

}  // namespace skiff::kubelet
