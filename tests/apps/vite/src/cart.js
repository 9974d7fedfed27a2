export function render() {
  return import.meta.env.VITE_CART_LABEL;
}
