/* SHA-256 of short messages, by the library that Python's hashlib uses. */
#pragma once

#include "base/common.h"

enum { HASH_SIZE = 32, MOST_PADDING = 72 };

/* The message has room for MOST_PADDING further bytes. The result may overlap it. A failure sets
 * Python's exception, for which the caller checks after its last hash. */
void sha256(uint8_t *message, size_t size, uint8_t *result);
