// Precompiled: what most modules above the client include.
#pragma once

#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/text.hpp"
