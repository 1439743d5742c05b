// People with a small window, and people without a mouse.
import assert from 'node:assert/strict';
import { lessons } from '../../crates/pages/web/playground/lessons.js';

/** On a phone nothing is wider than the window, and a screen reader has a name for every button, also for those with a picture only. */
export async function phone(page) {
  const { tab } = page;
  await tab.setViewportSize({ width: 380, height: 800 });
  const check = async where => {
    const { width, nameless } = await tab.evaluate(() => ({
      width: Math.max(...[document.documentElement, ...document.querySelectorAll('.guide, .popover')].map(one => one.scrollWidth)),
      nameless: [...document.querySelectorAll('button, input, select')].filter(one => one.checkVisibility())
        .filter(one => !(one.ariaLabel ?? (one.innerText || one.labels?.[0]?.innerText))).map(one => one.outerHTML),
    }));
    assert.ok(width <= 380, `${where} is ${width} pixels wide`);
    assert.deepEqual(nameless, [], `${where} has buttons without a name`);
  };
  await check('the first visit');
  await page.button('Look around').click();
  for (const name of ['New cluster', 'Break a rule', 'Share', 'Help', 'Faults', 'Messages']) {
    await page.button(name).click();
    await tab.getByRole('dialog').waitFor();
    await check(name);
    await tab.keyboard.press('Escape');
  }
  for (const { id, title } of lessons) {
    await tab.evaluate(lesson => { location.hash = `lesson=${lesson}`; }, id);
    await tab.getByRole('heading', { name: title, exact: true }).waitFor();
    await check(title);
  }
}

/** Cuts a link in one direction, with keys alone. */
export async function keyboard(page) {
  const { tab } = page;
  const { keyboard: keys } = tab;
  const focused = () => tab.evaluate(() => document.activeElement?.ariaLabel ?? document.activeElement?.textContent);
  const tabTo = async wanted => {
    for (let presses = 0; presses < 40; presses++) {
      if (await focused() === wanted) return;
      await keys.press('Tab');
    }
    throw new Error(`Tab does not reach "${wanted}"`);
  };
  await tabTo('Look around');
  await keys.press('Enter');
  await page.until('a leader', () => page.leader());
  await keys.press('2');
  await tabTo('Link to n3');
  await keys.press('Enter');
  const link = tab.getByRole('dialog', { name: 'Link between n2 and n3' });
  await link.waitFor();
  const there = link.getByRole('group', { name: 'n2 to n3' });
  while (!(await there.getByLabel('Good').evaluate(one => one === document.activeElement))) await keys.press('Tab');
  await keys.press('ArrowLeft'); // from the first choice to the last one
  assert.ok(await there.getByLabel('Cut').isChecked());
  assert.ok(await link.getByRole('group', { name: 'n3 to n2' }).getByLabel('Good').isChecked());
  await keys.press('Escape');
  await tab.locator('.popover').waitFor({ state: 'detached' }); // until then, the menu may take the next key
  await keys.press('2');
  await tab.getByRole('button', { name: 'Link to n3, cut' }).waitFor();
}
