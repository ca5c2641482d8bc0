// The clock of deadlines.

import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { test } from 'node:test';

import { Deadline } from '../src/time.ts';

const HOUR = 3_600_000;

test('a deadline passes while the machine is suspended, but not when the date is set', (t) => {
  const deadline = new Deadline(HOUR);
  const [date, uptime] = [Date.now(), os.uptime()];
  const wallClock = t.mock.method(Date, 'now', () => date + 2 * HOUR);
  assert.ok(deadline.remaining > 0);

  wallClock.mock.mockImplementation(() => date + 4 * HOUR);
  t.mock.method(os, 'uptime', () => uptime + (2 * HOUR) / 1000);
  syncBuiltinESMExports();
  assert.equal(deadline.remaining, 0);
});
