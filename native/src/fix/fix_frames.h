/* The frame around a FIX message: BeginString, BodyLength and CheckSum (protocols/fix.py). */
#pragma once

#include "base/common.h"

enum { SOH = 1, TRAILER_SIZE = sizeof "10=000\x01" - 1 };

/* The size of the frame with which `data` starts, according to its BodyLength. 0: there is no whole
 * frame. One that has a size ends with SOH. */
size_t frame_size(Text data);

/* Pass over the intact frames of at most `longest` bytes with which `data` starts, and count them.
 */
Py_ssize_t skip_frames(Text *data, Py_ssize_t longest);

/* Write the trailer of a frame that starts at `start`. */
uint8_t *write_trailer(uint8_t *at, const uint8_t *start);
