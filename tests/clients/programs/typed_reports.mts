// Must compile with the types that are generated from /openapi.json. It is not run.
import createClient from "openapi-fetch";
import type { paths } from "./bellwether.js";

const node = createClient<paths>();
await node.POST("/v1/broadcast/health_update", {
  params: { header: { "idempotency-key": "k" } },
  body: { component: "shop", status: "healthy", details: { interval_ms: 30000 } },
});
await node.POST("/v1/broadcast", { body: [{ alert: { alert_type: "payments", severity: "error", message: "m" } }] });
await node.POST("/v1/broadcast/{helper}", { params: { path: { helper: "metrics" } }, body: { component: "shop" } });
await node.POST("/v1/messages/logging/log_entry", { body: { level: "info", module: "shop", message: "m" } });
// @ts-expect-error: no such status
await node.POST("/v1/broadcast/health_update", { body: { component: "shop", status: "fine" } });
// @ts-expect-error: the message is missing
await node.POST("/v1/messages/logging/log_entry", { body: { level: "info", module: "shop" } });
