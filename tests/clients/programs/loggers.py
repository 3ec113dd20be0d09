"""Logs three lines in each of two usual formats, and prints a line without a level."""

import logging

for name, form in [("basic", logging.BASIC_FORMAT), ("timed", "%(asctime)s - %(name)s - %(levelname)s - %(message)s")]:
    logging.basicConfig(level=logging.INFO, format=form, force=True)
    log = logging.getLogger("orders")
    log.info("no ERROR so far #%s-fine", name)
    log.warning("#%s-slow", name)
    log.error("status=503 #%s-failed", name)
print("an error is only mentioned #printed")
