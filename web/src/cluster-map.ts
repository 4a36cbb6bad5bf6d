// Animated canvas map of the cluster, with a tile per node and a chip or square per pod.
import type { Node, Pod, Usage } from "./cluster-model";
import type { Tone } from "./table";

export interface Palette {
  ink: string;
  dim: string;
  faint: string;
  panel: string;
  line: string;
  accent: string;
  tones: Record<Exclude<Tone, "">, { fill: string; ink: string; dot: string }>;
}

interface Box {
  x: number;
  y: number;
  w: number;
  h: number;
}

interface Tile extends Box {
  title: string;
  note: string;
  node?: Node;
  cpu: number; // requested, 0 to 1
  memory: number;
  usedCpu: number;
  usedMemory: number;
}

interface Sprite extends Box {
  pod: Pod;
  to: Box;
  alpha: number;
  gone: boolean;
}

interface Style {
  tile: number; // minimum width
  chips: boolean;
  size: number; // square size, including the gap
  head: number;
}

const GAP = 12;
const PAD = 10;
const CHIP = 25;
const FONT = '"Inter", system-ui, sans-serif';

// Small clusters show labeled chips. Larger ones show progressively smaller squares.
function styleFor(nodes: number, max: number): Style {
  if (nodes <= 30 && max <= 40) return { tile: 236, chips: true, size: CHIP, head: 62 };
  if (nodes <= 60) return { tile: 190, chips: false, size: max > 150 ? 9 : 13, head: 62 };
  return { tile: nodes <= 300 ? 132 : 92, chips: false, size: nodes <= 300 ? 9 : 7, head: 24 };
}

export class ClusterMap {
  private sprites = new Map<string, Sprite>();
  private tiles: Tile[] = [];
  private style: Style = styleFor(1, 1);
  private frame = 0;
  private width = 0;
  private scale = 1;
  private context: CanvasRenderingContext2D;
  private still = matchMedia("(prefers-reduced-motion: reduce)").matches;
  hovered: Pod | null = null;
  // Pods that do not match are dimmed.
  isHighlighted: (pod: Pod) => boolean = () => true;

  constructor(
    private canvas: HTMLCanvasElement,
    private palette: Palette,
  ) {
    this.context = canvas.getContext("2d")!;
  }

  stop(): void {
    cancelAnimationFrame(this.frame);
  }

  recolor(palette: Palette): void {
    this.palette = palette;
    this.wake();
  }

  show(nodes: Node[], pods: Pod[], usage: Map<string, Usage>, width: number): void {
    // Do not animate movement caused by a resize.
    const jump = width !== this.width;
    const byNode = new Map<string, Pod[]>(nodes.map((n) => [n.name, []]));
    const waiting: Pod[] = [];
    for (const pod of pods) {
      const there = byNode.get(pod.node);
      if (there) there.push(pod);
      else if (pod.tone !== "idle") waiting.push(pod);
    }
    const max = Math.max(1, waiting.length, ...[...byNode.values()].map((list) => list.length));
    this.style = styleFor(nodes.length, max);
    this.width = width;
    const entries = [...nodes]
      .sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }))
      .map((node) => ({ node, pods: byNode.get(node.name)! }));
    const height = this.layout(entries, waiting, usage);
    if (jump) for (const sprite of this.sprites.values()) Object.assign(sprite, sprite.to, { alpha: 1 });
    this.resize(width, height);
    this.wake();
  }

  // Positions the node tiles, a tile for unscheduled pods, and all pods. Returns the total height.
  private layout(entries: { node: Node; pods: Pod[] }[], waiting: Pod[], usage: Map<string, Usage>): number {
    const { tile: minimum, head } = this.style;
    const columns = Math.max(1, Math.min(entries.length, Math.floor((this.width + GAP) / (minimum + GAP))));
    const w = (this.width - GAP * (columns - 1)) / columns;
    const seen = new Set<string>();
    this.tiles = [];
    let y = 0;
    for (let start = 0; start < entries.length; start += columns) {
      const row = entries.slice(start, start + columns);
      const heights = row.map(({ pods }) => head + this.podsHeight(pods.length, w) + PAD);
      const h = Math.max(...heights);
      row.forEach(({ node, pods }, i) => {
        const x = i * (w + GAP);
        this.tiles.push(this.tileOf(node, pods, usage, { x, y, w, h }));
        this.place(pods, { x, y: y + head, w, h }, seen);
      });
      y += h + GAP;
    }
    if (waiting.length) {
      const box = { x: 0, y, w: this.width, h: 34 + this.podsHeight(waiting.length, this.width) + PAD };
      this.tiles.push(this.tileOf(undefined, waiting, usage, box));
      this.place(waiting, { ...box, y: y + 34 }, seen);
      y += box.h + GAP;
    }
    for (const [uid, sprite] of this.sprites) sprite.gone = !seen.has(uid);
    return Math.max(y - GAP, 0);
  }

  private perRow(w: number): number {
    const available = w - 2 * PAD;
    return Math.max(1, Math.floor(this.style.chips ? (available + 6) / (104 + 6) : available / this.style.size));
  }

  private podsHeight(count: number, w: number): number {
    return Math.ceil(count / this.perRow(w)) * (this.style.chips ? CHIP + 5 : this.style.size);
  }

  private tileOf(node: Node | undefined, pods: Pod[], usage: Map<string, Usage>, box: Box): Tile {
    if (!node) {
      const note = `${pods.length} unscheduled`;
      return { ...box, title: "Pending", note, cpu: 0, memory: 0, usedCpu: 0, usedMemory: 0 };
    }
    const sum = (of: "cpu" | "memory") => pods.reduce((all, p) => all + (p.tone === "idle" ? 0 : p[of]), 0);
    const used = usage.get(node.name);
    const note = !node.ready ? "not ready" : node.cordoned ? "cordoned" : String(pods.length);
    return {
      ...box,
      node,
      title: node.name,
      note,
      cpu: sum("cpu") / (node.cpu || 1),
      memory: sum("memory") / (node.memory || 1),
      usedCpu: (used?.cpu ?? 0) / (node.cpu || 1),
      usedMemory: (used?.memory ?? 0) / (node.memory || 1),
    };
  }

  private place(pods: Pod[], area: Box, seen: Set<string>): void {
    const per = this.perRow(area.w);
    const available = area.w - 2 * PAD;
    const key = (p: Pod) => `${p.namespace}/${p.workload}/${p.name}`;
    pods.sort((a, b) => (key(a) < key(b) ? -1 : 1));
    pods.forEach((pod, i) => {
      const [column, line] = [i % per, Math.floor(i / per)];
      const { chips, size } = this.style;
      const w = chips ? (available - 6 * (per - 1)) / per : size - 2;
      const to = {
        x: area.x + PAD + column * (chips ? w + 6 : size),
        y: area.y + line * (chips ? CHIP + 5 : size),
        w,
        h: chips ? CHIP : size - 2,
      };
      seen.add(pod.uid);
      const known = this.sprites.get(pod.uid);
      if (known) Object.assign(known, { pod, to });
      else this.sprites.set(pod.uid, { pod, to, ...to, alpha: 0, gone: false });
    });
  }

  private resize(width: number, height: number): void {
    // Reduce the resolution of tall maps to stay within the browser's canvas size limit.
    this.scale = Math.min(devicePixelRatio || 1, 16000 / Math.max(height, 1));
    const [w, h] = [Math.round(width * this.scale), Math.round(height * this.scale)];
    if (this.canvas.width !== w || this.canvas.height !== h) {
      this.canvas.width = w;
      this.canvas.height = h;
      this.canvas.style.height = height + "px";
    }
  }

  wake(): void {
    this.frame ||= requestAnimationFrame(() => {
      this.frame = 0;
      if (this.step()) this.wake();
      this.draw();
    });
  }

  // Advances the animation by one frame. Returns false when it is finished.
  private step(): boolean {
    const part = this.still ? 1 : 0.16;
    let moving = false;
    for (const [uid, s] of this.sprites) {
      const alpha = s.gone ? 0 : 1;
      const far = Math.abs(s.to.x - s.x) + Math.abs(s.to.y - s.y) + Math.abs(s.to.w - s.w) > 0.5;
      if (far || Math.abs(alpha - s.alpha) > 0.02) {
        for (const side of ["x", "y", "w", "h"] as const) s[side] += (s.to[side] - s[side]) * part;
        s.alpha += (alpha - s.alpha) * part;
        moving = true;
      } else {
        Object.assign(s, s.to, { alpha });
        if (s.gone) this.sprites.delete(uid);
      }
    }
    return moving;
  }

  private draw(): void {
    const c = this.context;
    c.setTransform(this.scale, 0, 0, this.scale, 0, 0);
    c.clearRect(0, 0, this.width, this.canvas.height / this.scale);
    c.textBaseline = "middle";
    for (const tile of this.tiles) this.drawTile(tile);
    for (const sprite of this.sprites.values()) this.drawPod(sprite);
  }

  private box(b: Box, radius: number): void {
    this.context.beginPath();
    this.context.roundRect(b.x, b.y, b.w, b.h, radius);
  }

  private text(text: string, x: number, y: number, max: number): void {
    const c = this.context;
    let shown = text;
    while (shown.length > 1 && c.measureText(shown).width > max) shown = shown.slice(0, -2).replace(/[-…]*$/, "") + "…";
    c.fillText(shown, x, y);
  }

  private drawTile(t: Tile): void {
    const c = this.context;
    const p = this.palette;
    const unavailable = t.node && (!t.node.ready || t.node.cordoned);
    this.box({ x: t.x + 0.5, y: t.y + 0.5, w: t.w - 1, h: t.h - 1 }, 9);
    c.fillStyle = p.panel;
    c.fill();
    c.strokeStyle = unavailable ? p.tones[t.node!.ready ? "wait" : "bad"].dot : p.line;
    c.setLineDash(t.node ? [] : [4, 4]);
    c.stroke();
    c.setLineDash([]);
    const small = this.style.head < 40;
    c.font = `600 ${small ? 10.5 : 13}px ${FONT}`;
    c.fillStyle = p.ink;
    c.textAlign = "left";
    this.text(t.title, t.x + PAD + 1, t.y + (small ? 13 : 18), t.w - 2 * PAD - (small ? 0 : 40));
    if (small) return;
    c.font = `400 11.5px ${FONT}`;
    c.fillStyle = unavailable ? p.tones[t.node!.ready ? "wait" : "bad"].ink : p.dim;
    c.textAlign = "right";
    c.fillText(t.note, t.x + t.w - PAD - 1, t.y + 18);
    c.textAlign = "left";
    if (!t.node) return;
    const half = (t.w - 2 * PAD - 14) / 2;
    this.gauge("cpu", t.cpu, t.usedCpu, t.x + PAD, t.y + 37, half);
    this.gauge("mem", t.memory, t.usedMemory, t.x + PAD + half + 14, t.y + 37, half);
  }

  // Draws requests as a pale bar, with usage on top.
  private gauge(name: string, requested: number, used: number, x: number, y: number, w: number): void {
    const c = this.context;
    const p = this.palette;
    c.font = `400 10.5px ${FONT}`;
    c.fillStyle = p.dim;
    c.fillText(name, x + 1, y);
    const start = x + 32;
    const available = w - 32;
    const bar = (part: number, h: number, color: string) => {
      if (part <= 0) return;
      this.box({ x: start, y: y - h / 2, w: Math.max(2, available * Math.min(part, 1)), h }, h / 2);
      c.fillStyle = color;
      c.fill();
    };
    bar(1, 5, p.line);
    bar(requested, 5, p.faint);
    bar(used, 5, p.accent);
  }

  private drawPod(s: Sprite): void {
    const c = this.context;
    const colors = this.palette.tones[s.pod.tone || "idle"];
    const same = this.hovered && this.hovered.namespace === s.pod.namespace && this.hovered.workload === s.pod.workload;
    c.globalAlpha = s.alpha * (this.isHighlighted(s.pod) && (!this.hovered || same) ? 1 : 0.28);
    this.box(s, this.style.chips ? 6 : Math.min(3, s.w / 4));
    if (!this.style.chips) {
      c.fillStyle = colors.dot;
      c.fill();
      c.globalAlpha = 1;
      return;
    }
    c.fillStyle = colors.fill;
    c.fill();
    c.beginPath();
    c.arc(s.x + 10, s.y + s.h / 2, 3, 0, 7);
    c.fillStyle = colors.dot;
    c.fill();
    c.font = `500 11.5px ${FONT}`;
    c.fillStyle = colors.ink;
    this.text(s.pod.workload, s.x + 18, s.y + s.h / 2 + 0.5, s.w - 24);
    c.globalAlpha = 1;
  }

  podAt(x: number, y: number): Pod | null {
    for (const s of this.sprites.values()) {
      if (!s.gone && x >= s.x && x <= s.x + s.w + 2 && y >= s.y && y <= s.y + s.h + 2) return s.pod;
    }
    return null;
  }

  nodeAt(x: number, y: number): Node | null {
    const tile = this.tiles.find((t) => x >= t.x && x <= t.x + t.w && y >= t.y && y <= t.y + this.style.head);
    return tile?.node ?? null;
  }
}
