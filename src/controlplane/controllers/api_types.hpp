// Short names for the typed views and editors that controllers use.
#pragma once

#include <vector>

#include "skiff/api/editors/core.hpp"

namespace skiff::controllers {

namespace corev1 = api::corev1;
namespace metav1 = api::metav1;

using api::Document;
using api::Editor;
using api::ListView;
using api::omit_empty;
using api::Ptr;

// An owned list that can be assigned to a list field. Create it with to_list().
template <class T>
using ListDocument = Document<ListView<T>>;

template <class T>
ListDocument<T> to_list(std::vector<Document<T>> items) {
  api::Value list = api::Value::array();
  for (Document<T>& item : items) list.push_back(std::move(item).release());
  return ListDocument<T>(std::move(list));
}

// A copy of `present`, or a new object if it is null.
template <class T>
Document<T> copy_or_new(const Ptr<T>& present) {
  return present ? Document<T>(*present) : Document<T>();
}

}  // namespace skiff::controllers
