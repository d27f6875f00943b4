// build.js embeds these files as text.

declare module "*.trace" {
  const text: string;
  export default text;
}
