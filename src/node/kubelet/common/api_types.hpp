// Short names for the typed API objects that the kubelet's components use.
#pragma once

#include "skiff/api/editor.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::kubelet {

namespace corev1 = api::corev1;
using api::Document;
using api::ObjectPtr;
using api::Ptr;
using api::Value;
using PodPtr = Ptr<corev1::Pod>;

}  // namespace skiff::kubelet
