// Scheduling tab: the scheduler plugins' filter results and scores for each node.
import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import { callDashboard } from "./api";
import type { ObjectProps } from "./object-props";
import { State } from "./components";
import { usePoll } from "./poll";
import { StatusLine } from "./status-view";

interface Explanation {
  verdict: string;
  scheduler: string;
  node: string;
  heldBy: string;
  nodes: {
    node: string;
    total: number;
    refusals: { plugin: string; reasons: string[]; advice: string }[];
    scores: { plugin: string; score: number }[];
  }[];
}

export function Scheduling({ doc }: ObjectProps): JSX.Element {
  const { name, namespace = "", uid } = doc.metadata;
  const { value, status, refresh } = usePoll((abort) => callDashboard<Explanation>("why", { name, namespace }, abort), 3000, uid);
  useEffect(() => void (value && refresh()), [doc.spec.nodeName]);
  if (!value) return <StatusLine status={status} />;
  const { verdict, nodes, node: current, scheduler } = value;
  const fits = nodes.filter((n) => !n.refusals.length).sort((a, b) => b.total - a.total);
  const refused = nodes.filter((n) => n.refusals.length);
  const max = Math.max(1, ...fits.map((n) => n.total));
  return (
    <div class="scroll why" tabIndex={0} data-state={status.state}>
      <StatusLine status={status} />
      <p class="verdict">
        {verdict}. <span class="dim">{scheduler}</span>
      </p>
      {fits.map((n) => (
        <div class="choice" key={n.node}>
          <b>{n.node}</b>
          <span class="score" title={`Score: ${n.total}`}>
            {n.scores.filter((s) => s.score > 0).map((s, i) => (
              <i key={s.plugin} class={"hue" + (i % 8)} style={{ width: (s.score / max) * 100 + "%" }} title={`${s.plugin}: ${s.score}`} />
            ))}
          </span>
          <span class="points">{n.total}</span>
          {n.node === current && <State tone="good">current</State>}
          <small>{n.scores.filter((s) => s.score > 0).map((s) => `${s.plugin} ${s.score}`).join(" · ")}</small>
        </div>
      ))}
      {refused.map((n) => (
        <div class="choice refused" key={n.node}>
          <b>{n.node}</b>
          <div>
            {n.refusals.map((r) => (
              <p key={r.plugin}>
                <State tone="bad">{r.plugin}</State> {r.reasons.join(", ")}
                {r.advice && <span class="dim"> {r.advice}</span>}
              </p>
            ))}
          </div>
        </div>
      ))}
    </div>
  );
}
