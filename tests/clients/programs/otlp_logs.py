"""Logs an error within a span, by the SDK of OpenTelemetry. Prints the id of the trace."""

import logging

from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.instrumentation.logging.handler import LoggingHandler
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.trace import TracerProvider

provider = LoggerProvider()
provider.add_log_record_processor(BatchLogRecordProcessor(OTLPLogExporter()))
logger = logging.getLogger("orders")
logger.addHandler(LoggingHandler(logger_provider=provider))
with TracerProvider().get_tracer("orders").start_as_current_span("pay") as span:
    logger.error("payment refused for %s", "Müller", extra={"order": 7})
    print(f"{span.get_span_context().trace_id:032x}")
provider.shutdown()
