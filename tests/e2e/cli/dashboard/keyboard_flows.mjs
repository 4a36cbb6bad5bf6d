// Every view, used with the keyboard alone.
import assert from "node:assert/strict";

const OBJECTS = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "local/busybox:1", command: [sh, -c, "echo ready; sleep 1000"]}], terminationGracePeriodSeconds: 0}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {word: marlin}
`;

// Runs in the page: notes the controls of the view. A list's rows are reached with the arrow keys.
function noteControls() {
  const all = document.querySelectorAll("main :is(a[href], button, input, select, textarea, summary, [contenteditable=true]), [role=slider]");
  window.unreached = new Set([...all].filter((e) => !e.disabled && e.checkVisibility() && !e.closest(".row")));
  document.querySelector("main").focus();
  return [...window.unreached].length;
}

// Runs in the page after each Tab: returns the controls that have not had the focus yet.
function visit() {
  window.unreached.delete(document.activeElement);
  return [...window.unreached].filter((e) => e.isConnected).map((e) => e.outerHTML.slice(0, 100));
}

export const flows = {
  async "Tab reaches every control of every view"({ page, main, open, api, namespace }) {
    await api.create(OBJECTS);
    await api.wait_rollout("deployment", "web");
    await page.getByLabel("Namespace", { exact: true }).selectOption(namespace);
    const web = `object/apps/deployments/${namespace}/web`;
    const pod = `object/core/pods/${namespace}/${(await api.names("pod"))[0]}`;
    for (const [address, ready] of [
      ["overview", ".total"],
      ["traffic", ".box"],
      ["metrics", ".plot"],
      ["events", ".line"],
      ["history", "article"],
      ["helm", ".empty"],
      ["new", ".cm-line"],
      ["list/core/pods", ".row"],
      [web, ".row"],
      [web + "/yaml", ".cm-line"],
      [web + "/rollout", ".cell"],
      [web + "/history", "article"],
      [`object/core/secrets/${namespace}/login`, ".datum"],
      [pod, ".last-lines"],
      [pod + "/logs", ".log-line"],
    ]) {
      await open(address);
      await page.evaluate(() => new Promise(requestAnimationFrame)); // the earlier view has gone
      await main.locator(ready).first().waitFor();
      let left = [];
      for (let presses = 2 * (await page.evaluate(noteControls)) + 10; presses > 0; presses--) {
        // Tab indents in the editor, unless Escape comes first.
        if (await page.locator(".cm-content:focus").count()) await page.keyboard.press("Escape");
        await page.keyboard.press("Tab");
        if (!(left = await page.evaluate(visit)).length) break;
      }
      assert.deepEqual(left, [], `${address}: ${left.join("\n")}`);
    }
  },
};
