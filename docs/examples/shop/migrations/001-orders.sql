CREATE TABLE products (
    name text PRIMARY KEY,
    sold bigint NOT NULL DEFAULT 0 -- Always the sum of the quantities of the product's orders.
);

CREATE TABLE orders (
    id text PRIMARY KEY,
    product text NOT NULL REFERENCES products,
    quantity integer NOT NULL CHECK (quantity > 0),
    placed_at timestamptz NOT NULL DEFAULT now()
);

INSERT INTO products (name) VALUES ('hat'), ('lasso'), ('saddle');
