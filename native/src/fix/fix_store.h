/* The records of sent messages in a session's store (gateway/fix/session_layer/store.py). */
#pragma once

#include "base/common.h"

/* The bytes of a record before its message. */
enum { RECORD_HEAD = 8 + 26 };

enum { RECEIVED_RECORD = 8 + 9 };

/* SessionStore.append_sent for the report of an event. The message stands in its place already. */
void write_record_head(uint8_t *record, size_t message_size, uint64_t seq, uint64_t event_seq);

/* SessionStore.append_received: write the RECEIVED_RECORD bytes of its record. */
void write_received_record(uint8_t *record, uint64_t through_seq);

/* crc32c.crc32c(text, before) */
uint32_t continue_crc32c(uint32_t before, Text text);

/* Called once, before anything else. */
void prepare_crc32c(void);
