-- The database that the screenshots show.
SELECT setseed(0.2);

CREATE TABLE category (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text NOT NULL UNIQUE);
CREATE TABLE product (
  id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  category_id int NOT NULL REFERENCES category,
  name text NOT NULL,
  price numeric(10, 2) NOT NULL CHECK (price > 0),
  stock int NOT NULL DEFAULT 0,
  attributes jsonb,
  created_at timestamptz(0) NOT NULL DEFAULT now()
);
CREATE TABLE customer (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email text NOT NULL UNIQUE, country text);
CREATE TABLE purchase (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  customer_id int NOT NULL REFERENCES customer,
  product_id int NOT NULL REFERENCES product,
  quantity int NOT NULL,
  ordered_at timestamptz(0) NOT NULL DEFAULT now()
);
CREATE INDEX ON product (category_id);
CREATE VIEW low_stock AS SELECT id, name, stock FROM product WHERE stock < 10;
COMMENT ON COLUMN product.price IS 'In euros, including tax';

INSERT INTO category (name) VALUES ('Balloons'), ('Ribbons'), ('Lanterns'), ('Garlands'), ('Kites'), ('Candles');
INSERT INTO product (category_id, name, price, stock, attributes, created_at)
SELECT id, format('%s %s, %s', color, lower(name), size), 2 + random() * 40, random() * 400,
       CASE WHEN random() < 0.8 THEN jsonb_build_object('size', size) END, now() - random() * interval '300 days'
FROM category, unnest('{Red,Amber,Gold,Mint,Teal,Indigo,Silver,Coral}'::text[]) color,
     unnest('{small,medium,large}'::text[]) size
ORDER BY random();
INSERT INTO customer (email, country)
SELECT format('customer%s@example.com', i), ('{DE,FR,NL,SE,US,JP}'::text[])[1 + i % 6] FROM generate_series(1, 2000) i;
INSERT INTO purchase (customer_id, product_id, quantity, ordered_at)
SELECT 1 + random() * 1999, 1 + random() * 143, 1 + random() * 5, now() - random() * interval '90 days'
FROM generate_series(1, 30000);
ANALYZE category, product, customer, purchase;
