// A flow for a cluster of two servers. `test` stops and starts the one that the page does not use.
import assert from "node:assert/strict";
import { configMap } from "./objects.mjs";

export const flows = {
  async "a server without a quorum shows its copy as out of date"({ page, open, see, row, api, test }) {
    const banner = page.locator(".banner", { hasText: "The server has no quorum" });
    await api.create(configMap("before"));
    await test.stop_other();
    await banner.waitFor();
    await open("list/core/configmaps");
    await row("before").waitFor();
    await see("Out of date: the server has no quorum");
    // The answers with metrics need no quorum, and must not end the warning.
    const shown = await banner.elementHandle();
    await open("metrics");
    await page.locator(".panel", { hasText: "Requests" }).locator("canvas").waitFor();
    assert.ok(await shown.evaluate((element) => element.isConnected));
    await open("list/core/configmaps");
    await test.start_other();
    await page.locator(".page[data-state=live]").waitFor();
    await api.create(configMap("after"));
    await row("after").waitFor();
    assert.equal(await page.locator(".banner").count(), 0);
  },
};
