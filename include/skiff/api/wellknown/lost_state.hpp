// What a restore or a salvage records, so that an object that it lacks is not taken for deleted.
#pragma once

namespace skiff::wellknown {

// An annotation of each Node, also of later ones, with a new value each time. The node then keeps
// the data of the pods that it has, but the API lacks.
inline constexpr const char* kStateRestored = "skiff.io/state-restored";

// An annotation: the owner references, in JSON, that a salvage has removed from the object.
inline constexpr const char* kLostOwners = "skiff.io/lost-owners";

// An annotation, KIND/NAME: an object that a salvage has lost, and to which the annotated one
// refers by name. No controller deletes the annotated object for its absence. Removed once it
// exists again.
inline constexpr const char* kLostDependency = "skiff.io/lost-dependency";

// An annotation: the former reclaim policy of a PersistentVolume whose claim was lost.
inline constexpr const char* kFormerReclaimPolicy = "skiff.io/former-reclaim-policy";

}  // namespace skiff::wellknown
