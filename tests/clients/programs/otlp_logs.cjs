// Logs an error within a span, by the SDK of OpenTelemetry. Prints the id of the trace.
// The argument names the exporter: `proto`, or `http` for JSON.
"use strict";
const { installed } = require("./shared.cjs");

const { DiagConsoleLogger, DiagLogLevel, ROOT_CONTEXT, diag, trace } = installed("@opentelemetry/api");
const { OTLPLogExporter } = installed(`@opentelemetry/exporter-logs-otlp-${process.argv[2]}`);
const { detectResources, envDetector } = installed("@opentelemetry/resources");
const { BatchLogRecordProcessor, LoggerProvider } = installed("@opentelemetry/sdk-logs");

diag.setLogger(new DiagConsoleLogger(), DiagLogLevel.WARN);
const provider = new LoggerProvider({
  resource: detectResources({ detectors: [envDetector] }),
  processors: [new BatchLogRecordProcessor({ exporter: new OTLPLogExporter() })],
});
const span = { traceId: "0bf92f3577b34da6a3ce929d0e0e4736", spanId: "00f067aa0ba902b7", traceFlags: 1 };
provider.getLogger("orders").emit({
  severityNumber: 17,
  body: "payment refused for Müller",
  attributes: { order: 7 },
  context: trace.setSpanContext(ROOT_CONTEXT, span),
});
provider.shutdown().then(() => console.log(span.traceId));
