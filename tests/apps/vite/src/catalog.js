export async function render() {
  const answer = await fetch("/api/products");
  const products = await answer.json();
  return products.join(", ");
}
