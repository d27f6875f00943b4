// Saves what a test sees, for a look by eye.

import type { Page } from "playwright-core";

/** Writes a light and a dark picture into the directory `QUORATE_PICTURES`, if that is set. */
export async function photograph(page: Page, name: string): Promise<void> {
  const [directory, size] = [process.env.QUORATE_PICTURES, page.viewportSize()];
  if (!directory || !size) return;
  await page.setViewportSize({ width: 1366, height: 768 });
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: `${directory}/${name}-${colorScheme}.png` });
  }
  await page.setViewportSize(size);
}
