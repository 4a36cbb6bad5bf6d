// Informer indexes that find the pods of a selector, and the selectors of a pod, without a scan of
// their namespace.
#pragma once

#include <string>
#include <vector>

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

// The name of the index, in the informer of pods and in those of objects that select pods.
inline constexpr const char* kByLabel = "label";

// Returns one index key for each label.
std::vector<std::string> label_keys(const std::string& ns, const Value& labels);
void index_by_label(Informer& pods);
// Returns a superset of the pods that `selector` matches. `pods` needs index_by_label().
std::vector<ObjectPtr> pod_candidates(const Informer& pods, const std::string& ns,
                                      const api::LabelSelector& selector);
inline std::vector<PodPtr> pod_candidates(client::TypedInformer<corev1::Pod> pods,
                                          const std::string& ns,
                                          const api::LabelSelector& selector) {
  return as_typed<corev1::Pod>(pod_candidates(pods.untyped(), ns, selector));
}

// Returns the index keys for an object with this selector. Each pod that the selector matches has
// one of them among its selector_lookup_keys().
std::vector<std::string> selector_keys(const std::string& ns, const api::LabelSelector& selector);
std::vector<std::string> selector_lookup_keys(const api::Object& pod);

}  // namespace skiff::controllers
