/** Swagger UI follows the site's theme. */

export function start({ onTheme }) {
  const { classList, dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)");
  const follow = () => classList.toggle("dark-mode", dataset.theme ? dataset.theme === "dark" : system.matches);
  onTheme(follow);
  follow();
}
