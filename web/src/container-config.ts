// Describes the environment, mounts and probes of a container as text, with the objects that they refer to.

export interface Probe {
  httpGet?: { scheme?: string; host?: string; port: number | string; path?: string };
  tcpSocket?: { port: number | string };
  grpc?: { port: number };
  exec?: { command?: string[] };
  periodSeconds?: number;
  initialDelaySeconds?: number;
  timeoutSeconds?: number;
  failureThreshold?: number;
}

type KeyRef = { name: string; key: string };

export interface Container {
  name: string;
  image: string;
  resources?: { requests?: Record<string, string>; limits?: Record<string, string> };
  env?: {
    name: string;
    value?: string;
    valueFrom?: { secretKeyRef?: KeyRef; configMapKeyRef?: KeyRef; fieldRef?: { fieldPath: string }; resourceFieldRef?: { resource: string } };
  }[];
  envFrom?: { prefix?: string; secretRef?: { name: string }; configMapRef?: { name: string } }[];
  volumeMounts?: { name: string; mountPath: string; subPath?: string; subPathExpr?: string; readOnly?: boolean }[];
  startupProbe?: Probe;
  readinessProbe?: Probe;
  livenessProbe?: Probe;
}

export interface Volume {
  name: string;
  secret?: { secretName: string };
  configMap?: { name: string };
  persistentVolumeClaim?: { claimName: string };
  hostPath?: { path: string };
}

// An object of the core group in the pod's namespace, or one key of its data.
export interface Reference {
  kind: "Secret" | "ConfigMap" | "PersistentVolumeClaim";
  name: string;
  key?: string;
}

export interface Setting {
  name: string;
  reference?: Reference;
  text: string; // follows the reference
}

// In the order in which they are applied: a later one overrides an earlier one.
export function environmentOf(c: Container): Setting[] {
  const whole = (c.envFrom ?? []).map(({ prefix = "", secretRef, configMapRef }): Setting => {
    const reference: Reference = secretRef ? { kind: "Secret", name: secretRef.name } : { kind: "ConfigMap", name: configMapRef?.name ?? "" };
    return { name: prefix + "*", reference, text: "all keys" };
  });
  const single = (c.env ?? []).map(({ name, value, valueFrom: from }): Setting => {
    const ref = from?.secretKeyRef ?? from?.configMapKeyRef;
    if (ref) return { name, reference: { kind: from?.secretKeyRef ? "Secret" : "ConfigMap", name: ref.name, key: ref.key }, text: "key " + ref.key };
    if (from) return { name, text: "from " + (from.fieldRef?.fieldPath ?? from.resourceFieldRef?.resource ?? Object.keys(from)[0]) };
    return { name, text: value || '""' };
  });
  return [...whole, ...single];
}

function referenceOf(v: Volume | undefined): Reference | undefined {
  if (v?.secret) return { kind: "Secret", name: v.secret.secretName };
  if (v?.configMap) return { kind: "ConfigMap", name: v.configMap.name };
  if (v?.persistentVolumeClaim) return { kind: "PersistentVolumeClaim", name: v.persistentVolumeClaim.claimName };
  return undefined;
}

export function mountsOf(c: Container, volumes: Volume[]): Setting[] {
  return (c.volumeMounts ?? []).map((mount) => {
    const volume = volumes.find((v) => v.name === mount.name);
    const reference = referenceOf(volume);
    // A StatefulSet's template does not list the volumes of its claims.
    const type = Object.keys(volume ?? {}).find((key) => key !== "name") ?? "volume";
    const subPath = mount.subPath ?? mount.subPathExpr;
    const parts = [!reference && `${type} ${volume?.hostPath?.path ?? mount.name}`, subPath && "subPath " + subPath, mount.readOnly && "read-only"];
    return { name: mount.mountPath, reference, text: parts.filter(Boolean).join(", ") };
  });
}

function actionOf({ httpGet: http, tcpSocket, grpc, exec }: Probe): string {
  if (http) return `GET ${(http.scheme ?? "http").toLowerCase()}://${http.host ?? ""}:${http.port}${http.path ?? "/"}`;
  if (tcpSocket) return `TCP port ${tcpSocket.port}`;
  return grpc ? `gRPC port ${grpc.port}` : `exec ${exec?.command?.join(" ")}`;
}

export function probesOf(c: Container): Setting[] {
  return Object.entries({ startup: c.startupProbe, readiness: c.readinessProbe, liveness: c.livenessProbe }).flatMap(([name, p]) => {
    if (!p) return [];
    const delay = p.initialDelaySeconds ? ` after ${p.initialDelaySeconds}s` : "";
    const timing = `every ${p.periodSeconds ?? 10}s${delay}, timeout ${p.timeoutSeconds ?? 1}s, failure threshold ${p.failureThreshold ?? 3}`;
    return [{ name, text: `${actionOf(p)}, ${timing}` }];
  });
}
