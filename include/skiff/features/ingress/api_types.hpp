// Short names for the API types that this feature uses.
#pragma once

#include "skiff/api/editor.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/features/ingress/views/gateway.hpp"

namespace skiff::ingress {

namespace corev1 = api::corev1;
namespace gatewayv1 = api::gatewayv1;
namespace networkingv1 = api::networkingv1;

using api::Document;
using api::Editor;
using api::ListView;
using api::NamespacedName;
using api::Ptr;
using api::Value;

// An HTTPRoute, a GRPCRoute or a TLSRoute. Only their matches differ in shape.
using GatewayRoute = gatewayv1::HTTPRoute;

}  // namespace skiff::ingress
