// The status of a pod's containers, and its wording.
import type { Doc } from "./live";

export interface Termination {
  exitCode: number;
  reason?: string;
  startedAt?: string;
  finishedAt?: string;
}

export interface ContainerStatus {
  name: string;
  restartCount: number;
  state?: { waiting?: { reason?: string }; running?: { startedAt?: string }; terminated?: Termination };
  lastState?: { terminated?: Termination };
}

// Init containers first, and ephemeral ones last. A container that the kubelet has not reported yet has no state.
export function containerStatuses(pod: Doc): ContainerStatus[] {
  const { initContainerStatuses = [], containerStatuses = [], ephemeralContainerStatuses = [] } = pod.status ?? {};
  const reported: ContainerStatus[] = [...initContainerStatuses, ...containerStatuses, ...ephemeralContainerStatuses];
  const { initContainers = [], containers, ephemeralContainers = [] } = pod.spec;
  return [...initContainers, ...containers, ...ephemeralContainers].map(({ name }) => reported.find((s) => s.name === name) ?? { name, restartCount: 0 });
}

export function hasLog({ state, lastState }: ContainerStatus): boolean {
  return Boolean(state?.running ?? state?.terminated ?? lastState?.terminated);
}

export function describeExit({ exitCode, reason }: Termination): string {
  return `exited with code ${exitCode}` + (reason && reason !== "Error" && reason !== "Completed" ? ` (${reason})` : "");
}

// Continues a sentence about the container, such as "exited with code 1". Empty if it is running.
export function whyNotRunning({ state, lastState }: ContainerStatus): string {
  if (state?.running) return "";
  if (state?.terminated) return describeExit(state.terminated);
  const reason = state?.waiting?.reason ? ` (${state.waiting.reason})` : "";
  return lastState?.terminated ? `${describeExit(lastState.terminated)}, and is waiting to restart${reason}` : `is waiting to start${reason}`;
}
