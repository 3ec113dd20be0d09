// @ts-check
// The colour theme: that of the system, or the user's choice. Runs before the first paint to avoid a flash.
'use strict';
{
  const KEY = 'bellwether.theme';
  const THEMES = ['auto', 'light', 'dark'];
  const root = document.documentElement;

  const current = () => root.dataset.theme ?? 'auto';
  const stored = () => {
    try {
      return localStorage.getItem(KEY);
    } catch {
      return null; // The browser may block access.
    }
  };
  /** @param {string | null} theme */
  const show = (theme) => {
    root.dataset.theme = THEMES.find((known) => known === theme) ?? 'auto';
  };

  show(stored());
  document.addEventListener('DOMContentLoaded', () => {
    const button = document.getElementById('theme');
    if (button === null) return;
    const label = () => {
      button.textContent = current().replace(/^./, (first) => first.toUpperCase());
    };
    label();
    button.addEventListener('click', () => {
      show(THEMES[(THEMES.indexOf(current()) + 1) % THEMES.length]);
      try {
        localStorage.setItem(KEY, current());
      } catch {
        // Not stored: the choice is lost when the page reloads.
      }
      label();
    });
  });
}
