// Informer indexes that find the pods of a node or a selector, and the selectors of a pod, without
// a scan.
#pragma once

#include <string>
#include <vector>

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

using PodInformer = client::TypedInformer<corev1::Pod>;

// Pods without a node are not in this index.
inline constexpr const char* kPodsByNode = "spec.nodeName";
void index_by_node(PodInformer pods);

// The name of the label index, in the informer of pods and in those of objects that select pods.
inline constexpr const char* kByLabel = "label";

// Returns one index key for each label.
std::vector<std::string> label_keys(std::string_view ns, api::MapView<std::string> labels);
void index_by_label(PodInformer pods);
// Returns a superset of the pods that `selector` matches. `pods` needs index_by_label().
std::vector<PodPtr> pod_candidates(PodInformer pods, const std::string& ns,
                                   const api::LabelSelector& selector);

// Returns the index keys for an object with this selector. Each object that the selector matches
// has one of them among its selector_lookup_keys().
std::vector<std::string> selector_keys(const std::string& ns, const api::LabelSelector& selector);
std::vector<std::string> selector_lookup_keys(api::ObjectView object);

}  // namespace skiff::controllers
