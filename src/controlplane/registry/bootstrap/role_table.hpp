// The RBAC bootstrap policy as a text table: Kubernetes' default roles for users, components and
// controllers, followed by skiff's additions. Features add theirs as registry::Extensions. skiff's
// components are the same in every release, so their roles have the rules of v1.36 in all.
//
// A line that starts a role has its name, and "in NAMESPACE" for a Role. Each rule below it is
// indented: VERBS GROUPS RESOURCES [NAMES], or VERBS URLS. Lists are separated by commas; "core" is
// the group without a name. A list that ends with a comma continues on the next line. Source:
// "Using RBAC Authorization" and the roles of a v1.36 cluster.
#pragma once

#include <string_view>

#include "skiff/api/version.hpp"

namespace skiff::registry {

inline constexpr std::string_view kUpstreamRoles = R"(
cluster-admin
  * * *
  * *
system:aggregate-to-admin
  create authorization.k8s.io localsubjectaccessreviews
  create,delete,deletecollection,get,list,patch,update,
      watch rbac.authorization.k8s.io rolebindings,roles
system:aggregate-to-edit
  get,list,watch core pods/attach,pods/exec,pods/portforward,pods/proxy,secrets,services/proxy
  impersonate core serviceaccounts
  create,delete,deletecollection,patch,update core configmaps,persistentvolumeclaims,pods,
      pods/attach,pods/exec,pods/portforward,pods/proxy,replicationcontrollers,
      replicationcontrollers/scale,secrets,serviceaccounts,services,services/proxy
  create core pods/eviction,serviceaccounts/token
  create,delete,deletecollection,patch,update core events
  create,delete,deletecollection,patch,update apps daemonsets,deployments,deployments/rollback,
      deployments/scale,replicasets,replicasets/scale,statefulsets,statefulsets/scale
  create,delete,deletecollection,patch,update autoscaling horizontalpodautoscalers
  create,delete,deletecollection,patch,update batch cronjobs,jobs
  create,delete,deletecollection,patch,update extensions daemonsets,deployments,
      deployments/rollback,deployments/scale,ingresses,networkpolicies,replicasets,
      replicasets/scale,replicationcontrollers/scale
  create,delete,deletecollection,patch,update policy poddisruptionbudgets
  create,delete,deletecollection,patch,update networking.k8s.io ingresses,networkpolicies
  create,delete,deletecollection,get,list,patch,update,watch coordination.k8s.io leases
system:aggregate-to-view
  get,list,watch core bindings,configmaps,endpoints,limitranges,namespaces,namespaces/status,
      persistentvolumeclaims,persistentvolumeclaims/status,pods,pods/log,pods/status,
      replicationcontrollers,replicationcontrollers/scale,replicationcontrollers/status,
      resourcequotas,resourcequotas/status,serviceaccounts,services,services/status
  get,list,watch core events
  get,list,watch discovery.k8s.io endpointslices
  get,list,watch apps controllerrevisions,daemonsets,daemonsets/status,deployments,
      deployments/scale,deployments/status,replicasets,replicasets/scale,replicasets/status,
      statefulsets,statefulsets/scale,statefulsets/status
  get,list,watch autoscaling horizontalpodautoscalers,horizontalpodautoscalers/status
  get,list,watch batch cronjobs,cronjobs/status,jobs,jobs/status
  get,list,watch extensions daemonsets,daemonsets/status,deployments,deployments/scale,
      deployments/status,ingresses,ingresses/status,networkpolicies,replicasets,replicasets/scale,
      replicasets/status,replicationcontrollers/scale
  get,list,watch policy poddisruptionbudgets,poddisruptionbudgets/status
  get,list,watch networking.k8s.io ingresses,ingresses/status,networkpolicies
system:auth-delegator
  create authentication.k8s.io tokenreviews
  create authorization.k8s.io subjectaccessreviews
system:basic-user
  create authorization.k8s.io selfsubjectaccessreviews,selfsubjectrulesreviews
  create authentication.k8s.io selfsubjectreviews
system:certificates.k8s.io:certificatesigningrequests:nodeclient
  create certificates.k8s.io certificatesigningrequests/nodeclient
system:certificates.k8s.io:certificatesigningrequests:selfnodeclient
  create certificates.k8s.io certificatesigningrequests/selfnodeclient
system:certificates.k8s.io:kube-apiserver-client-approver
  approve certificates.k8s.io signers kubernetes.io/kube-apiserver-client
system:certificates.k8s.io:kube-apiserver-client-kubelet-approver
  approve certificates.k8s.io signers kubernetes.io/kube-apiserver-client-kubelet
system:certificates.k8s.io:kubelet-serving-approver
  approve certificates.k8s.io signers kubernetes.io/kubelet-serving
system:certificates.k8s.io:legacy-unknown-approver
  approve certificates.k8s.io signers kubernetes.io/legacy-unknown
system:discovery
  get /api,/api/*,/apis,/apis/*,/healthz,/livez,/openapi,/openapi/*,/readyz,/version,/version/
system:heapster
  get,list,watch core events,namespaces,nodes,pods
  get,list,watch extensions deployments
system:kube-aggregator
  get,list,watch core endpoints,services
system:kube-controller-manager
  create,patch,update core,events.k8s.io events
  create coordination.k8s.io leases
  get,update coordination.k8s.io leases kube-controller-manager
  create core secrets,serviceaccounts,serviceaccounts/token
  delete core secrets
  get core configmaps,namespaces,secrets,serviceaccounts
  update core secrets,serviceaccounts
  create authentication.k8s.io tokenreviews
  create authorization.k8s.io subjectaccessreviews
  list,watch * *
system:kube-dns
  list,watch core endpoints,services
system:kube-scheduler
  create,patch,update core,events.k8s.io events
  create coordination.k8s.io leases
  get,list,update,watch coordination.k8s.io leases kube-scheduler
  create,delete,deletecollection,get,list,patch,update,watch coordination.k8s.io leasecandidates
  get,list,watch core namespaces,nodes,persistentvolumeclaims,persistentvolumes,
      replicationcontrollers,services
  delete,get,list,watch core pods
  create core bindings,pods/binding
  patch,update core pods/status
  get,list,watch apps,extensions replicasets
  get,list,watch apps statefulsets
  get,list,watch policy poddisruptionbudgets
  create authentication.k8s.io tokenreviews
  create authorization.k8s.io subjectaccessreviews
  get,list,watch storage.k8s.io csidrivers,csinodes,csistoragecapacities,volumeattachments
  get,list,watch resource.k8s.io deviceclasses,resourceslices
  get,list,patch,update,watch resource.k8s.io resourceclaims,resourceclaims/status
  update core pods/finalizers
  create,delete resource.k8s.io resourceclaims
  patch,update resource.k8s.io resourceclaims/binding
system:kubelet-api-admin
  get,list,watch core nodes
  proxy core nodes
  * core nodes/log,nodes/metrics,nodes/proxy,nodes/stats
system:monitoring
  get /healthz,/healthz/*,/livez,/livez/*,/metrics,/metrics/slis,/readyz,/readyz/*
system:node
  create authentication.k8s.io tokenreviews
  create authorization.k8s.io localsubjectaccessreviews,subjectaccessreviews
  get,list,watch core configmaps,pods,secrets,services
  create,get,list,watch core nodes
  patch,update core nodes,nodes/status,pods/status
  create,patch,update core,events.k8s.io events
  create,delete core pods
  create core pods/eviction,serviceaccounts/token
  get core endpoints,persistentvolumeclaims,persistentvolumes,serviceaccounts
  create,get,list,watch certificates.k8s.io certificatesigningrequests
  create,delete,get,patch,update coordination.k8s.io leases
  get storage.k8s.io volumeattachments
  get,patch,update core persistentvolumeclaims/status
  get,list,watch storage.k8s.io csidrivers
  create,delete,get,patch,update storage.k8s.io csinodes
  get,list,watch node.k8s.io runtimeclasses
  get resource.k8s.io resourceclaims
  deletecollection resource.k8s.io resourceslices
system:node-bootstrapper
  create,get,list,watch certificates.k8s.io certificatesigningrequests
system:node-problem-detector
  get core nodes
  patch core nodes/status
  create,patch,update core,events.k8s.io events
system:node-proxier
  list,watch core endpoints,services
  get,list,watch core nodes
  create,patch,update core,events.k8s.io events
  list,watch discovery.k8s.io endpointslices
system:persistent-volume-provisioner
  create,delete,get,list,watch core persistentvolumes
  get,list,update,watch core persistentvolumeclaims
  get,list,watch storage.k8s.io storageclasses
  watch core events
  create,patch,update core,events.k8s.io events
system:public-info-viewer
  get /healthz,/livez,/readyz,/version,/version/
system:service-account-issuer-discovery
  get /.well-known/openid-configuration,/.well-known/openid-configuration/,/openid/v1/jwks,
      /openid/v1/jwks/
system:volume-scheduler
  get,list,patch,update,watch core persistentvolumeclaims,persistentvolumes
  get,list,watch storage.k8s.io storageclasses
system:controller:attachdetach-controller
  list,watch core persistentvolumeclaims,persistentvolumes,pods
  get,list,watch core nodes
  patch,update core nodes/status
  create,patch,update core,events.k8s.io events
  create,delete,get,list,watch storage.k8s.io volumeattachments
  get,list,watch storage.k8s.io csidrivers,csinodes
system:controller:certificate-controller
  delete,get,list,watch certificates.k8s.io certificatesigningrequests
  update certificates.k8s.io certificatesigningrequests/approval,certificatesigningrequests/status
  approve certificates.k8s.io signers kubernetes.io/kube-apiserver-client-kubelet
  sign certificates.k8s.io signers kubernetes.io/kube-apiserver-client,
      kubernetes.io/kube-apiserver-client-kubelet,kubernetes.io/kubelet-serving,
      kubernetes.io/legacy-unknown
  create authorization.k8s.io subjectaccessreviews
  create,patch,update core,events.k8s.io events
system:controller:clusterrole-aggregation-controller
  escalate,get,list,patch,update,watch rbac.authorization.k8s.io clusterroles
system:controller:cronjob-controller
  get,list,update,watch batch cronjobs
  create,delete,get,list,patch,update,watch batch jobs
  update batch cronjobs/finalizers,cronjobs/status
  delete,list,watch core pods
  create,patch,update core,events.k8s.io events
system:controller:daemon-set-controller
  get,list,watch apps,extensions daemonsets
  update apps,extensions daemonsets/finalizers,daemonsets/status
  list,watch core nodes
  create,delete,list,patch,watch core pods
  create core pods/binding
  create,delete,get,list,patch,update,watch apps controllerrevisions
  create,patch,update core,events.k8s.io events
system:controller:deployment-controller
  get,list,update,watch apps,extensions deployments
  update apps,extensions deployments/finalizers,deployments/status
  create,delete,get,list,patch,update,watch apps,extensions replicasets
  get,list,update,watch core pods
  create,patch,update core,events.k8s.io events
system:controller:disruption-controller
  get,list,watch apps,extensions deployments,replicasets
  get,list,watch core replicationcontrollers
  get,list,watch policy poddisruptionbudgets
  get,list,watch apps statefulsets
  update policy poddisruptionbudgets/status
  patch,update core pods/status
  get * */scale
  create,patch,update core,events.k8s.io events
system:controller:endpoint-controller
  get,list,watch core pods,services
  create,delete,get,list,update,watch core endpoints
  create core endpoints/restricted
  create,patch,update core,events.k8s.io events
system:controller:endpointslice-controller
  get,list,watch core nodes,pods,services
  update core services/finalizers
  create,delete,get,list,update,watch discovery.k8s.io endpointslices
  create,patch,update core,events.k8s.io events
system:controller:endpointslicemirroring-controller
  get,list,watch core endpoints,services
  update core endpoints/finalizers,services/finalizers
  create,delete,get,list,update,watch discovery.k8s.io endpointslices
  create,patch,update core,events.k8s.io events
system:controller:ephemeral-volume-controller
  get,list,watch core pods
  update core pods/finalizers
  create,get,list,watch core persistentvolumeclaims
  create,patch,update core,events.k8s.io events
system:controller:expand-controller
  get,list,patch,update,watch core persistentvolumes
  patch,update core persistentvolumeclaims/status
  get,list,watch core persistentvolumeclaims
  create,patch,update core,events.k8s.io events
system:controller:generic-garbage-collector
  delete,get,list,patch,update,watch * *
  create,patch,update core,events.k8s.io events
system:controller:horizontal-pod-autoscaler
  get,list,watch autoscaling horizontalpodautoscalers
  update autoscaling horizontalpodautoscalers/status
  get,update * */scale
  list,watch core pods
  list,watch metrics.k8s.io pods
  get,list,watch custom.metrics.k8s.io *
  get,list,watch external.metrics.k8s.io *
  create,patch,update core,events.k8s.io events
system:controller:job-controller
  get,list,patch,update,watch batch jobs
  update batch jobs/finalizers,jobs/status
  create,delete,list,patch,watch core pods
  create,patch,update core,events.k8s.io events
system:controller:legacy-service-account-token-cleaner
  get core configmaps kube-apiserver-legacy-service-account-token-tracking
  delete,patch core secrets
system:controller:namespace-controller
  delete,get,list,watch core namespaces
  update core namespaces/finalize,namespaces/status
  delete,deletecollection,get,list,watch * *
system:controller:node-controller
  delete,get,list,patch,update,watch core nodes
  patch,update core nodes/status,pods/status
  delete,get,list,watch core pods
  create,patch,update core,events.k8s.io events
system:controller:persistent-volume-binder
  create,delete,get,list,update,watch core persistentvolumes
  update core persistentvolumeclaims/status,persistentvolumes/status
  get,list,update,watch core persistentvolumeclaims
  create,delete,get,list,watch core pods
  get,list,watch storage.k8s.io storageclasses
  list,watch core nodes
  create,patch,update core,events.k8s.io events
  watch core events
system:controller:pod-garbage-collector
  delete,list,watch core pods
  get,list,watch core nodes
  patch core pods/status
system:controller:pv-protection-controller
  get,list,update,watch core persistentvolumes
  create,patch,update core,events.k8s.io events
system:controller:pvc-protection-controller
  get,list,update,watch core persistentvolumeclaims
  update core persistentvolumeclaims/status
  get,list,watch core pods
  create,patch,update core,events.k8s.io events
system:controller:replicaset-controller
  get,list,update,watch apps,extensions replicasets
  update apps,extensions replicasets/finalizers,replicasets/status
  create,delete,list,patch,watch core pods
  create,patch,update core,events.k8s.io events
system:controller:replication-controller
  get,list,update,watch core replicationcontrollers
  update core replicationcontrollers/finalizers,replicationcontrollers/status
  create,delete,list,patch,watch core pods
  create,patch,update core,events.k8s.io events
system:controller:resourcequota-controller
  list,watch * *
  update core resourcequotas/status
  create,patch,update core,events.k8s.io events
system:controller:root-ca-cert-publisher
  create,update core configmaps
  create,patch,update core,events.k8s.io events
system:controller:route-controller
  list,watch core nodes
  patch core nodes/status
  create,patch,update core,events.k8s.io events
system:controller:service-account-controller
  create core serviceaccounts
  create,patch,update core,events.k8s.io events
system:controller:service-controller
  get,list,watch core services
  patch,update core services/status
  list,watch core nodes
  create,patch,update core,events.k8s.io events
system:controller:statefulset-controller
  list,watch core pods
  get,list,watch apps statefulsets
  update apps statefulsets/finalizers,statefulsets/status
  create,delete,get,patch,update core pods
  create,delete,get,list,patch,update,watch apps controllerrevisions
  create,get,list,watch core persistentvolumeclaims
  delete,update core persistentvolumeclaims
  update core pods/finalizers
  create,patch,update core,events.k8s.io events
system:controller:ttl-after-finished-controller
  delete,get,list,watch batch jobs
  create,patch,update core,events.k8s.io events
system:controller:ttl-controller
  list,patch,update,watch core nodes
  create,patch,update core,events.k8s.io events
system:controller:validatingadmissionpolicy-status-controller
  get,list,watch admissionregistration.k8s.io validatingadmissionpolicies
  get,patch,update admissionregistration.k8s.io validatingadmissionpolicies/status
  create,patch,update core,events.k8s.io events
system:controller:bootstrap-signer in kube-public
  get,list,watch core configmaps
  update core configmaps cluster-info
  create,patch,update core,events.k8s.io events
extension-apiserver-authentication-reader in kube-system
  get,list,watch core configmaps extension-apiserver-authentication
system::leader-locking-kube-controller-manager in kube-system
  create,get,list,update,watch coordination.k8s.io leasecandidates,leases
system::leader-locking-kube-scheduler in kube-system
  create,get,list,update,watch coordination.k8s.io leasecandidates,leases
system:controller:bootstrap-signer in kube-system
  get,list,watch core secrets
system:controller:cloud-provider in kube-system
  create,get,list,watch core configmaps
system:controller:token-cleaner in kube-system
  delete,get,list,watch core secrets
  create,patch,update core,events.k8s.io events
)";

// What upstream has added in later releases. A cluster keeps these roles after a downgrade.
struct ReleaseRoles {
  api::Release since;
  std::string_view table;
};

inline constexpr ReleaseRoles kLaterRoles[] = {{{33}, R"(
system:kubelet-api-admin
  * core nodes/configz,nodes/healthz,nodes/pods
system:node-proxier
  list,watch networking.k8s.io servicecidrs
system:controller:selinux-warning-controller
  create,patch,update core,events.k8s.io events
  get,list,watch core persistentvolumeclaims,persistentvolumes,pods
  get,list,watch storage.k8s.io csidrivers
system:controller:service-cidrs-controller
  get,list,patch,update,watch networking.k8s.io servicecidrs
  patch,update networking.k8s.io servicecidrs/finalizers,servicecidrs/status
  get,list,watch networking.k8s.io ipaddresses
  create,patch,update core,events.k8s.io events
)"},
                                               {{34}, R"(
system:aggregate-to-edit
  create,delete,deletecollection,patch,update resource.k8s.io resourceclaims,resourceclaimtemplates
system:aggregate-to-view
  get,list,watch resource.k8s.io resourceclaims,resourceclaims/status,resourceclaimtemplates
system:monitoring
  get core nodes/metrics
system:controller:device-taint-eviction-controller
  delete,get,list,watch core pods
  patch,update core pods/status
  get,list,watch resource.k8s.io deviceclasses,resourceclaims,resourceslices
  create,patch,update core,events.k8s.io events
system:controller:resource-claim-controller
  get,list,watch core pods
  update core pods/finalizers
  create,delete,get,list,watch resource.k8s.io resourceclaims
  patch,update resource.k8s.io resourceclaims,resourceclaims/binding,resourceclaims/status
  patch,update core pods/status
  create,patch,update core,events.k8s.io events
system:controller:volumeattributesclass-protection-controller
  get,list,watch core persistentvolumeclaims,persistentvolumes
  get,list,update,watch storage.k8s.io volumeattributesclasses
  create,patch,update core,events.k8s.io events
)"},
                                               {{35}, R"(
system:aggregate-to-edit
  create,delete,deletecollection,patch,update events.k8s.io events
system:aggregate-to-view
  get,list,watch events.k8s.io events
)"},
                                               {{36}, R"(
system:monitoring
  get /flagz,/statusz
)"},
                                               {{37}, R"(
system:cluster-trust-bundle-discovery
  get,list,watch certificates.k8s.io clustertrustbundles
system:kube-scheduler
  get,list,watch resource.k8s.io devicetaintrules
system:node
  get,list,watch certificates.k8s.io clustertrustbundles
  create,get,list,watch certificates.k8s.io podcertificaterequests
system:controller:device-taint-eviction-controller
  get,list,watch resource.k8s.io devicetaintrules
  patch,update resource.k8s.io devicetaintrules/status
system:controller:kube-apiserver-serving-clustertrustbundle-publisher
  attest certificates.k8s.io signers kubernetes.io/kube-apiserver-serving
  create,delete,list,update,watch certificates.k8s.io clustertrustbundles
  create,patch,update core,events.k8s.io events
system:controller:podcertificaterequestcleaner
  delete,get,list,watch certificates.k8s.io podcertificaterequests
)"}};

// Every role below is justified in docs/reference/default-roles.md.
inline constexpr std::string_view kOwnRoles = R"(
system:aggregate-to-view
  get,list,watch metrics.k8s.io nodes,pods
system:node
  list,watch core persistentvolumeclaims
  list,update,watch core persistentvolumes
  get,list,watch discovery.k8s.io endpointslices
  get,list,watch core namespaces
  get,list,watch networking.k8s.io networkpolicies
  list,watch storage.k8s.io volumeattachments
  create,delete,get,list,patch,update,watch resource.k8s.io resourceslices
system:controller:apiservice-controller
  create,delete,get,list,patch,update,watch apiregistration.k8s.io apiservices
  update apiregistration.k8s.io apiservices/status
system:cluster-info-viewer in kube-public
  get core configmaps cluster-info
system:controller:bootstrap-signer in kube-public
  create core configmaps
system:controller:certificate-controller
  approve certificates.k8s.io signers kubernetes.io/kubelet-serving
system:controller:cluster-dns-controller
  create,delete,get,list,patch,update,watch core services
  create,delete,get,list,patch,update,watch discovery.k8s.io endpointslices
system:controller:customresourcedefinition-controller
  get,list,patch,update,watch apiextensions.k8s.io customresourcedefinitions
  update apiextensions.k8s.io customresourcedefinitions/status
  delete,deletecollection,list * *
system:controller:storage-version-migrator-controller
  list,patch * *
  watch storagemigration.k8s.io storageversionmigrations
  update storagemigration.k8s.io storageversionmigrations/status
  get apiextensions.k8s.io customresourcedefinitions
  update apiextensions.k8s.io customresourcedefinitions/status
  create,patch,update core events
system:controller:daemon-set-controller
  update core pods
system:controller:flow-control-controller
  create,delete,get,list,patch,update,watch flowcontrol.apiserver.k8s.io flowschemas,
      prioritylevelconfigurations
  update flowcontrol.apiserver.k8s.io flowschemas/status,prioritylevelconfigurations/status
system:controller:job-controller
  delete batch jobs
  update core pods
system:controller:pod-garbage-collector
  update core pods/status
  create,patch,update core events
system:controller:replicaset-controller
  update core pods
system:controller:replication-controller
  update core pods
system:controller:runtime-class-controller
  create node.k8s.io runtimeclasses
system:controller:service-account-token-controller
  delete,get,list,update,watch core secrets
  get,list,update,watch core serviceaccounts
  create core serviceaccounts/token
  create,patch,update core,events.k8s.io events
system:controller:service-address-controller
  create,delete,get,list,watch networking.k8s.io ipaddresses
)";

}  // namespace skiff::registry
