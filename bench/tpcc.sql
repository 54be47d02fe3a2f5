-- Tables and transactions after TPC-C 5.11, for psql -v warehouses=N. Rows have the standard's sizes; fields that no transaction
-- changes or searches are one column. All orders and payments are local to their warehouse.

CREATE FUNCTION any_of(low int, high int) RETURNS int LANGUAGE sql RETURN low + floor(random() * (high - low + 1))::int;
CREATE FUNCTION skewed(mask int, low int, high int) RETURNS int LANGUAGE sql
  RETURN (any_of(0, mask) | any_of(low, high)) % (high - low + 1) + low;
CREATE FUNCTION letters(count int) RETURNS text LANGUAGE sql RETURN rpad('', count, md5(random()::text));

CREATE TABLE item AS SELECT i, any_of(100, 10000) * 0.01 price, letters(60) about FROM generate_series(1, 100000) i;
CREATE TABLE warehouse AS SELECT w, 0.1 tax, 300000.00 ytd, letters(70) about FROM generate_series(1, :warehouses) w;
CREATE TABLE district AS SELECT w, d, 0.1 tax, 30000.00 ytd, 3001 next_o, letters(70) about FROM warehouse, generate_series(1, 10) d;
CREATE TABLE stock AS SELECT w, i, any_of(10, 100) quantity, 0 ytd, 0 orders, letters(280) about FROM warehouse, item;
CREATE TABLE customer AS
  SELECT w, d, c, 'name number ' || c % 1000 last_name, random() < 0.1 bad_credit, 0.05 discount, -10.00 balance, 10.00 paid,
         1 payments, 0 deliveries, letters(110) about, letters(any_of(300, 500)) notes
  FROM district, generate_series(1, 3000) c;
CREATE TABLE history AS SELECT w, d, c, now() paid_at, 10.00 amount, letters(24) about FROM customer;
CREATE TABLE orders AS
  SELECT w, d, c o, c * 7 % 3000 + 1 c, now() entered, CASE WHEN c <= 2100 THEN 1 END carrier, any_of(5, 15) lines FROM customer;
CREATE TABLE open_order AS SELECT w, d, o FROM orders WHERE carrier IS NULL;
CREATE TABLE order_line AS
  SELECT w, d, o, n, any_of(1, 100000) i, CASE WHEN carrier = 1 THEN now() END delivered, 5 quantity, 50.00 amount, letters(24) about
  FROM orders, generate_series(1, lines) n;

ALTER TABLE item ADD PRIMARY KEY (i);
ALTER TABLE warehouse ADD PRIMARY KEY (w);
ALTER TABLE district ADD PRIMARY KEY (w, d);
ALTER TABLE stock ADD PRIMARY KEY (w, i);
ALTER TABLE customer ADD PRIMARY KEY (w, d, c);
ALTER TABLE orders ADD PRIMARY KEY (w, d, o);
ALTER TABLE open_order ADD PRIMARY KEY (w, d, o);
ALTER TABLE order_line ADD PRIMARY KEY (w, d, o, n);
CREATE INDEX ON customer (w, d, last_name);
CREATE INDEX ON orders (w, d, c, o);
VACUUM ANALYZE item, warehouse, district, stock, customer, orders, open_order, order_line;

-- In all of them $1 is the warehouse and $2 the district.
CREATE FUNCTION some_customer(int, int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
  wanted text := 'name number ' || skewed(255, 0, 999);
BEGIN
  IF random() < 0.4 THEN RETURN skewed(1023, 1, 3000); END IF;
  RETURN (SELECT c FROM customer WHERE (w, d, last_name) = ($1, $2, wanted) ORDER BY about OFFSET 1 LIMIT 1);
END $$;

CREATE FUNCTION new_order(int, int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  buyer int := skewed(1023, 1, 3000);
  items int[] := ARRAY(SELECT skewed(8191, 1, 100000) FROM generate_series(1, any_of(5, 15)) ORDER BY 1);  -- so no deadlock
  number int;
  taken int;
  place text;
BEGIN
  PERFORM tax, discount FROM warehouse JOIN customer USING (w) WHERE (w, d, c) = ($1, $2, buyer);
  UPDATE district SET next_o = next_o + 1 WHERE (w, d) = ($1, $2) RETURNING next_o - 1 INTO number;
  INSERT INTO orders VALUES ($1, $2, number, buyer, now(), NULL, cardinality(items));
  INSERT INTO open_order VALUES ($1, $2, number);
  FOR line IN 1 .. cardinality(items) LOOP
    taken := any_of(1, 10);
    UPDATE stock SET quantity = quantity - taken + 91 * (quantity < taken + 10)::int, ytd = ytd + taken, orders = orders + 1
      WHERE (w, i) = ($1, items[line]) RETURNING substr(about, 24 * $2, 24) INTO place;
    INSERT INTO order_line SELECT $1, $2, number, line, i, NULL, taken, taken * price, place FROM item WHERE i = items[line];
  END LOOP;
END $$;

CREATE FUNCTION payment(int, int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  payer int := some_customer($1, $2);
  due numeric := any_of(100, 500000) * 0.01;
BEGIN
  UPDATE warehouse SET ytd = ytd + due WHERE w = $1;
  UPDATE district SET ytd = ytd + due WHERE (w, d) = ($1, $2);
  UPDATE customer SET balance = balance - due, paid = paid + due, payments = payments + 1,
                      notes = CASE WHEN bad_credit THEN left(concat_ws(' ', c, d, w, due, notes), 500) ELSE notes END
    WHERE (w, d, c) = ($1, $2, payer);
  INSERT INTO history VALUES ($1, $2, payer, now(), due, letters(24));
END $$;

CREATE FUNCTION order_status(int, int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  asker int := some_customer($1, $2);
BEGIN
  PERFORM * FROM order_line WHERE (w, d, o) = ($1, $2, (SELECT max(o) FROM orders WHERE (w, d, c) = ($1, $2, asker)));
END $$;

CREATE FUNCTION delivery(int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  number int;
  buyer int;
BEGIN
  FOR part IN 1 .. 10 LOOP
    DELETE FROM open_order WHERE (w, d, o) = ($1, part, (SELECT min(o) FROM open_order WHERE (w, d) = ($1, part))) RETURNING o INTO number;
    CONTINUE WHEN NOT FOUND;
    UPDATE orders SET carrier = any_of(1, 10) WHERE (w, d, o) = ($1, part, number) RETURNING c INTO buyer;
    WITH sent AS (UPDATE order_line SET delivered = now() WHERE (w, d, o) = ($1, part, number) RETURNING amount)
      UPDATE customer SET balance = balance + (SELECT sum(amount) FROM sent), deliveries = deliveries + 1
        WHERE (w, d, c) = ($1, part, buyer);
  END LOOP;
END $$;

CREATE FUNCTION stock_level(int, int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  latest int := (SELECT next_o - 1 FROM district WHERE (w, d) = ($1, $2));
BEGIN
  RETURN (SELECT count(*) FROM stock WHERE w = $1 AND quantity < 15
            AND i = ANY (ARRAY(SELECT i FROM order_line WHERE (w, d) = ($1, $2) AND o BETWEEN latest - 19 AND latest)));
END $$;
