#include "user.hpp"

#include <fmt/format.h>

#include <cstdio>

namespace skiff::sim {
namespace {

using namespace client::resources;  // NOLINT

// A pod template's spec; the words between are further fields of it.
std::string pod(const std::string& more = "", const std::string& container = "") {
  return "{terminationGracePeriodSeconds: 2, " + more +
         "containers: [{name: c, image: i, resources: {requests: {cpu: 100m}}, " + container +
         "}]}";
}

std::string workload(const std::string& kind, const std::string& name, const std::string& spec,
                     const std::string& version, const std::string& pod_spec) {
  return fmt::format(
      "{{apiVersion: apps/v1, kind: {}, metadata: {{name: {}}}, spec: {{{} selector: "
      "{{matchLabels: "
      "{{app: {}}}}}, template: {{metadata: {{labels: {{app: {}}}, annotations: {{version: "
      "v{}}}}}, "
      "spec: {}}}}}}}",
      kind, name, spec, name, name, version, pod_spec);
}

constexpr const char* kDefinition = R"(
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, singular: widget, kind: Widget, listKind: WidgetList}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
)";

constexpr const char* kClaimTemplate =
    "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";

}  // namespace

const std::vector<User::Change>& User::changes() {
  static const std::vector<Change> all{
      &User::deployment,
      &User::elastic,
      &User::stateful_set,
      &User::daemon_set,
      &User::job,
      &User::replication_controller,
      &User::cron_job,
      &User::service,
      &User::external_service,
      &User::balanced_service,
      &User::budget,
      &User::quota,
      &User::devices,
      &User::tainted_device,
      &User::scratch_volumes,
      &User::attached_volume,
      &User::own_volume,
      &User::widgets,
      &User::definition,
      &User::roles,
      &User::service_cidr,
      &User::policy,
      &User::silent_node,
      &User::short_lived_token,
      &User::lost_node,
      &User::owner_of_maps,
      &User::whole_namespace,
  };
  return all;
}

void User::begin() {
  for (const Change change : changes()) (this->*change)();
}

void User::change() {
  const std::vector<Change>& all = changes();
  (this->*all[random_.below(all.size())])();
}

void User::apply(const std::string& yaml) {
  last_ = yaml;
  const Result<void> done = cluster_.apply(yaml);
  // A name may be on its way out, a namespace too: then the user has bad luck.
  if (done || done.error().code == Code::conflict || done.error().code == Code::forbidden) return;
  const std::string& reason = done.error().message;
  const bool expected =
      done.error().code == Code::not_found || reason.find("unknown kind") != std::string::npos;
  if (!expected) std::fprintf(stderr, "refused: %s\n%s\n", reason.c_str(), yaml.c_str());
}

void User::remove(const client::Ref& ref, const char* policy) {
  last_ = "delete " + ref.resource + " " + ref.name;
  client::DeleteOptions options;
  options.propagation_policy = policy;
  (void)cluster_.run(cluster_.client().remove(ref, std::move(options)));
}

std::string User::any(std::initializer_list<const char*> words) {
  return *std::next(words.begin(), static_cast<std::ptrdiff_t>(random_.below(words.size())));
}

void User::deployment() {
  if (random_.below(8) == 0) {
    const std::string how = any({"Background", "Foreground"});
    return remove(kDeployments.at("default", "web"), how.c_str());
  }
  apply(workload("Deployment", "web", "replicas: " + number(12) + ",", number(3), pod()));
}

void User::elastic() {
  apply(workload("Deployment", "elastic", "", number(2), pod()));
  apply(fmt::format(
      "{{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {{name: elastic}}, "
      "spec: {{minReplicas: {}, maxReplicas: 6, scaleTargetRef: {{apiVersion: apps/v1, kind: "
      "Deployment, name: elastic}}, metrics: [{{type: Resource, resource: {{name: cpu, target: "
      "{{type: AverageValue, averageValue: 100m}}}}}}]}}}}",
      1 + random_.below(4)));
}

void User::stateful_set() {
  if (random_.below(8) == 0) return remove(kStatefulSets.at("default", "db"));
  const std::string spec = fmt::format(
      "replicas: {}, serviceName: db, podManagementPolicy: Parallel, "
      "persistentVolumeClaimRetentionPolicy: {{whenDeleted: Delete, whenScaled: Delete}}, "
      "volumeClaimTemplates: [{{metadata: {{name: data}}, {}}}],",
      random_.below(4), kClaimTemplate);
  apply(workload("StatefulSet", "db", spec, number(2),
                 pod("", "volumeMounts: [{name: data, mountPath: /data}]")));
}

void User::daemon_set() { apply(workload("DaemonSet", "agent", "", number(3), pod())); }

void User::replication_controller() {
  apply(fmt::format(
      "{{apiVersion: v1, kind: ReplicationController, metadata: {{name: old}}, spec: {{replicas: "
      "{}, selector: {{app: old}}, template: {{metadata: {{labels: {{app: old}}}}, spec: {}}}}}}}",
      random_.below(4), pod()));
}

void User::job() {
  const std::string name = "job-" + std::to_string(jobs_++);
  if (jobs_ > 1 && random_.below(4) == 0) {
    remove(kJobs.at("default", "job-" + std::to_string(random_.below(jobs_))));
  }
  apply(fmt::format(
      "{{apiVersion: batch/v1, kind: Job, metadata: {{name: {}}}, spec: {{completions: {}, "
      "parallelism: 3, backoffLimit: 100, completionMode: {}, template: {{spec: {{restartPolicy: "
      "Never, containers: [{{name: c, image: i}}]}}}}}}}}",
      name, 1 + random_.below(6), any({"Indexed", "NonIndexed"})));
}

void User::cron_job() {
  apply(fmt::format(
      "{{apiVersion: batch/v1, kind: CronJob, metadata: {{name: tick}}, spec: {{schedule: '* * * * "
      "*', suspend: {}, successfulJobsHistoryLimit: 1, jobTemplate: {{spec: {{template: {{spec: "
      "{{restartPolicy: Never, containers: [{{name: c, image: i}}]}}}}}}}}}}}}",
      any({"true", "false", "false"})));
}

void User::service() {
  if (random_.below(6) == 0) return remove(kServices.at("default", "web"));
  apply("{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: " +
        any({"ClusterIP", "NodePort"}) + ", selector: {app: " + any({"web", "db", "agent"}) +
        "}, ports: [{port: 80}]}}");
}

// A Service with manually managed Endpoints, which are mirrored.
void User::external_service() {
  if (random_.below(4) == 0) return remove(kEndpoints.at("default", "mainframe"));
  apply(
      "{apiVersion: v1, kind: Service, metadata: {name: mainframe}, spec: {ports: [{port: 80}]}}");
  apply(
      "{apiVersion: v1, kind: Endpoints, metadata: {name: mainframe}, subsets: [{addresses: [{ip: "
      "192.0.2." +
      number(200) + "}], ports: [{port: 80}]}]}");
}

void User::balanced_service() {
  apply("{apiVersion: v1, kind: Service, metadata: {name: front}, spec: {type: " +
        any({"LoadBalancer", "ClusterIP"}) + ", selector: {app: web}, ports: [{port: 8080}]}}");
}

void User::budget() {
  apply(fmt::format(
      "{{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {{name: web}}, spec: "
      "{{maxUnavailable: {}, selector: {{matchLabels: {{app: web}}}}}}}}",
      1 + random_.below(3)));
}

void User::quota() {
  apply("{apiVersion: v1, kind: ResourceQuota, metadata: {name: all}, spec: {hard: {pods: '" +
        std::to_string(80 + random_.below(40)) +
        "', services: '20', persistentvolumeclaims: '20', count/jobs.batch: '100'}}}");
}

void User::devices() {
  apply(
      "{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: gpu}, spec: {}}\n---\n"
      "{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: one-gpu}, "
      "spec: {spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}}}");
  apply(workload("Deployment", "gpu", "replicas: " + number(4) + ",", number(2),
                 pod("resourceClaims: [{name: gpu, resourceClaimTemplateName: one-gpu}],",
                     "resources: {claims: [{name: gpu}]}")));
}

// The driver finds one of its devices ill, or well again.
void User::tainted_device() {
  std::string list;
  for (int i = 0; i < 4; ++i) {
    list += "{name: gpu-" + std::to_string(i);
    if (random_.below(4) == 0) list += ", taints: [{key: ill, effect: NoExecute}]";
    list += "},";
  }
  apply(
      "{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: gpus}, spec: "
      "{driver: gpu.test, allNodes: true, pool: {name: all, generation: 1, resourceSliceCount: "
      "1}, devices: [" +
      list + "]}}");
}

void User::scratch_volumes() {
  apply(workload("Deployment", "scratch", "replicas: " + number(3) + ",", number(2),
                 pod(std::string("volumes: [{name: tmp, ephemeral: {volumeClaimTemplate: {") +
                     kClaimTemplate + "}}}],")));
}

// On a disk of a storage driver, which has to be attached.
void User::attached_volume() {
  apply(R"(
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: disks.test}
spec: {attachRequired: true}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: disks
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: default, name: disk}
  csi: {driver: disks.test, volumeHandle: disk}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: disk}
spec: {accessModes: [ReadWriteOnce], storageClassName: disks, volumeName: disk, resources: {requests: {storage: 1Gi}}}
)");
  apply(workload("Deployment", "disk", "strategy: {type: Recreate}, replicas: " + number(2) + ",",
                 number(2),
                 pod("volumes: [{name: d, persistentVolumeClaim: {claimName: disk}}],")));
}

// Taken away from under the pod that uses it, and wanted again.
void User::own_volume() {
  if (random_.below(3) == 0) return remove(kPersistentVolumeClaims.at("default", "mine"));
  apply(std::string("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: mine}, ") +
        kClaimTemplate + "}");
  apply(workload("Deployment", "mine", "replicas: " + number(2) + ",", "1",
                 pod("volumes: [{name: d, persistentVolumeClaim: {claimName: mine}}],")));
}

void User::widgets() {
  apply("{apiVersion: example.com/v1, kind: Widget, metadata: {name: w" + number(3) +
        "}, size: " + number(9) + "}");
}

void User::definition() {
  if (random_.below(3) == 0) {
    return remove(kCustomResourceDefinitions.at("", "widgets.example.com"));
  }
  apply(kDefinition);
}

void User::roles() {
  apply("{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: part-" +
        number(3) + ", labels: {rbac.authorization.k8s.io/aggregate-to-view: '" +
        any({"true", "false"}) + "'}}, rules: [{apiGroups: [example.com], resources: [r" +
        number(5) + "], verbs: [get]}]}");
}

void User::service_cidr() {
  if (random_.below(2) == 0) {
    return remove(client::Ref{"networking.k8s.io", "v1", "servicecidrs", "", "more"});
  }
  apply(
      "{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: more}, spec: {cidrs: "
      "[10.97.0.0/24]}}");
}

void User::short_lived_token() {
  const std::string id = "abcde" + number(10);
  apply("{apiVersion: v1, kind: Secret, metadata: {name: bootstrap-token-" + id +
        ", namespace: kube-system}, type: bootstrap.kubernetes.io/token, stringData: {token-id: " +
        id + ", token-secret: 0123456789abcdef, expiration: '" +
        format_time(cluster_.env().clock->wall() + std::chrono::seconds(random_.below(90))) +
        "'}}");
}

void User::policy() {
  apply(
      "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: "
      "{name: names}, spec: {matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: "
      "[v1], resources: [configmaps], operations: [CREATE]}]}, validations: [{expression: "
      "'object.metadata." +
      any({"name.size() < 90", "nam.size() < 90"}) + "'}]}}");
}

void User::whole_namespace() {
  if (random_.below(2) == 0) return remove(kNamespaces.at("", "tmp"));
  apply("{apiVersion: v1, kind: Namespace, metadata: {name: tmp}}");
  apply(R"(
{apiVersion: v1, kind: Service, metadata: {name: s, namespace: tmp}, spec: {selector: {app: d}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: c, namespace: tmp}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: d, namespace: tmp}, spec: {replicas: 3, selector: {matchLabels: {app: d}}, template: {metadata: {labels: {app: d}}, spec: {containers: [{name: c, image: i, volumeMounts: [{name: v, mountPath: /v}]}], volumes: [{name: v, persistentVolumeClaim: {claimName: c}}]}}}}
)");
}

void User::silent_node() {
  apply("{apiVersion: v1, kind: Node, metadata: {name: sim-" + number(4) +
        ", annotations: {skiff.io/simulated: '" + any({"silent", "true", "true"}) + "'}}}");
}

// One that goes for good, with all that was on it. Another of its name may come.
void User::lost_node() {
  if (random_.below(2) == 0) return remove(kNodes.at("", "extra"));
  apply(
      "{apiVersion: v1, kind: Node, metadata: {name: extra, labels: {kubernetes.io/hostname: "
      "extra}, annotations: {skiff.io/simulated: 'true'}}}");
}

// What nobody but the garbage collector looks after.
void User::owner_of_maps() {
  const client::Ref at = kConfigMaps.at("default", "owner");
  if (random_.below(2) == 0) {
    const std::string how = any({"Background", "Foreground", "Orphan"});
    return remove(at, how.c_str());
  }
  apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: owner}}");
  const auto owner = cluster_.run(cluster_.client().get(at));
  if (!owner) return;
  for (int i = 0; i < 3; ++i) {
    apply(fmt::format(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: owned-{}, ownerReferences: "
        "[{{apiVersion: v1, kind: ConfigMap, name: owner, uid: {}, blockOwnerDeletion: true}}]}}}}",
        i, (*owner)->uid()));
  }
}

void User::end() {
  for (int i = 0; i < 4; ++i) {
    apply("{apiVersion: v1, kind: Node, metadata: {name: sim-" + std::to_string(i) +
          ", annotations: {skiff.io/simulated: 'true'}}}");
  }
  remove(kCronJobs.at("default", "tick"));
  // A claim that was taken away from under it goes with the last pod.
  remove(kDeployments.at("default", "mine"));
}

}  // namespace skiff::sim
