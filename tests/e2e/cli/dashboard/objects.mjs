// Manifests and RBAC rules for flows.
export const configMap = (name, metadata = {}) => ({ apiVersion: "v1", kind: "ConfigMap", metadata: { name, ...metadata } });

export const mayRead = (...resources) => ({ apiGroups: ["*"], resources, verbs: ["get", "list", "watch"] });

// Installs the kind Crate in `group`, with a column for each field of its spec. Returns a function that makes manifests.
export async function installCrates(api, group, columns = {}) {
  const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
  const additionalPrinterColumns = Object.entries(columns).map(([name, type]) => ({ name, type, jsonPath: ".spec." + name }));
  await api.create({
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    metadata: { name: "crates." + group },
    spec: { group, scope: "Namespaced", names: { plural: "crates", kind: "Crate" }, versions: [{ name: "v1", served: true, storage: true, schema, additionalPrinterColumns }] },
  });
  await api.wait_condition("crd", "crates." + group, { type: "Established" });
  return (name, spec = {}) => ({ apiVersion: group + "/v1", kind: "Crate", metadata: { name }, spec });
}
