import { defineConfig } from "vite";

// `npm run dev` serves the sources and sends everything else to a running `skiff open --port 8899`;
// open its link with the port of vite instead.
const backend = "http://127.0.0.1:8899";
const paths = ["/page", "/api", "/apis", "/openapi", "/skiff", "/version", "/metrics", "/readyz"];

export default defineConfig({
  build: {
    target: "es2022",
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    chunkSizeWarningLimit: 1000,
    assetsInlineLimit: 0,
  },
  server: {
    proxy: Object.fromEntries(paths.map((path) => [path, { target: backend, headers: { host: new URL(backend).host, origin: backend }, ws: true }])),
  },
});
