#include "proxy/postgrest/select.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

namespace helium::postgrest {
namespace {

// The column of kResultRows that has the whole row, as the argument of a function that embeds a table.
constexpr const char* kWholeRow = "whole row";

const Column* column_in(const Table* table, const Field& field) {
  return table == nullptr ? nullptr : table->find_column(field.column);
}

std::string cast_to(std::string value, const std::string& type) {
  return type.empty() ? value : fmt::format("CAST({} AS {})", value, type);
}

// Returns the embedded table that a filter such as `author=is.null` tests, or null.
const Source* tested_table(const Source& source, const Filter& filter) {
  if (filter.kind != Filter::Kind::kIs || filter.sql != "NULL" || !filter.field.path.empty()) return nullptr;
  for (const Source& child : source.embedded) {
    if (child.rows->key == filter.field.column) return &child;
  }
  return nullptr;
}

const Source& ordering_table(const Source& source, const Order& term) {
  const Selection* rows = &source.rows->outputs[find_embedded(*source.rows, term.embedded)];
  return *std::ranges::find(source.embedded, rows, &Source::rows);
}

void add_equalities(const std::string& alias, const Names& columns, const std::string& other_alias,
                    const Names& other_columns, Names& conditions) {
  for (size_t i = 0; i < columns.size(); ++i)
    conditions.push_back(column_of(alias, columns[i]) + " = " + column_of(other_alias, other_columns[i]));
}

void collect_filtered_columns(const Source& source, const Filter& filter, std::set<std::string>& names) {
  if (filter.operands.empty() && tested_table(source, filter) == nullptr) names.insert(filter.field.column);
  for (const Filter& operand : filter.operands) collect_filtered_columns(source, operand, names);
}

}  // namespace

// A name that is not a column may be a function of the row. PostgreSQL resolves it through the search path.
std::string SelectWriter::field(const std::string& alias, const Table* table, const Field& field) {
  std::string text = column_of(alias, field.column);
  const Column* column = column_in(table, field);
  const bool is_json = column != nullptr && (column->type_output == "json_out" || column->type_output == "jsonb_out");
  if (!field.path.empty() && !is_json) text = "to_jsonb(" + text + ")";
  for (const Field::Step& step : field.path)
    text = fmt::format("({} {} {})", text, step.as_text ? "->>" : "->",
                       sql_.shared_parameter(sql_.counted(step.key), step.is_index ? "int" : "text"));
  return text;
}

std::string SelectWriter::comparison(const Source& source, const Filter& filter) {
  using enum Filter::Kind;
  std::string left = field(source.alias, source.table, filter.field);
  if (filter.kind == kIs) return fmt::format("{} IS {}", left, filter.sql);
  const Column* column = column_in(source.table, filter.field);
  // The statement can repeat a filter, so its values count towards the statement's size.
  std::string right =
      sql_.parameter(sql_.counted(filter.kind == kIn ? array_literal(filter.values) : filter.values[0]));
  if (filter.kind == kSearch) {
    const std::string language =
        filter.modifier.empty() ? "" : sql_.shared_parameter(sql_.counted(filter.modifier), "regconfig") + ", ";
    if (column != nullptr && column->type_output != "tsvectorout")
      left = fmt::format("to_tsvector({}{})", language, left);
    return fmt::format("{} @@ {}({}{}::text)", left, filter.sql, language, right);
  }
  const std::string quantifier = filter.kind == kIn ? "any" : filter.modifier;
  if (column != nullptr && !column->from_text.empty() && filter.field.path.empty() && filter.kind != kPattern)
    right = quantifier.empty() ? fmt::format("{}({}::text)", column->from_text, right)
                               : fmt::format("SELECT {}(unnest({}::text[]))", column->from_text, right);
  if (!quantifier.empty()) right = fmt::format("{} ({})", quantifier, right);
  return fmt::format("{} {} {}", left, filter.sql, right);
}

std::string SelectWriter::condition(const Source& source, const Filter& filter, EmbeddedTest test) {
  std::string text;
  if (!filter.operands.empty()) {
    Names operands;
    for (const Filter& operand : filter.operands) operands.push_back(condition(source, operand, test));
    text = join(operands, filter.kind == Filter::Kind::kOr ? " OR " : " AND ");
  } else if (const Source* child = tested_table(source, filter)) {
    if (test == EmbeddedTest::kRejected) reject(400, "PGRST100", "A write cannot be filtered by an embedded table");
    // The planner turns EXISTS into a join, but not if it is negated twice.
    if (test == EmbeddedTest::kExists)
      return (filter.is_negated ? "EXISTS (" : "NOT EXISTS (") + matches(*child, &source) + ")";
    // Unlike IS NULL, this is false for a row whose columns are all NULL.
    text = quote_name(child->join_alias) + ".* IS NOT DISTINCT FROM NULL";
  } else {
    text = sql_.counted(comparison(source, filter));
  }
  return fmt::format("{}({})", filter.is_negated ? "NOT " : "", text);
}

// Adds the conditions that relate the rows to the row of `parent`.
std::string SelectWriter::from_clause(const Source& source, const Source* parent, Names& conditions) {
  const bool reads_result = request_.action != Request::Action::kRead;
  const std::string alias = " " + quote_name(source.alias);
  if (parent == nullptr) return (reads_result ? kResultRows : source.table->sql_name) + alias;
  if (source.function != nullptr) {
    const std::string row = reads_result && parent->rows == &request_.selection
                                ? column_of(parent->alias, kWholeRow)
                                : quote_name(parent->alias) + ".*::" + parent->table->sql_name;
    return fmt::format("{}({}){}", column_of(request_.schema, source.function->name), row, alias);
  }
  const Relationship& link = source.link;
  if (link.kind != Relationship::Kind::kManyToMany) {
    add_equalities(source.alias, link.child.columns, parent->alias, link.parent.columns, conditions);
    return source.table->sql_name + alias;
  }
  // Inside the subquery, the join table can have the alias that the subquery has outside.
  add_equalities(source.join_alias, link.to_child.columns, source.alias, link.child.columns, conditions);
  add_equalities(source.join_alias, link.to_parent.columns, parent->alias, link.parent.columns, conditions);
  return fmt::format("{} {}, {}{}", column_of(request_.schema, link.to_parent.relation->name),
                     quote_name(source.join_alias), source.table->sql_name, alias);
}

std::string SelectWriter::matches(const Source& source, const Source* parent) {
  Names conditions;
  const std::string from = sql_.counted(from_clause(source, parent, conditions));
  sql_.counted(where_clause(conditions));
  for (const Filter& filter : source.rows->filters)
    conditions.push_back(condition(source, filter, EmbeddedTest::kExists));
  for (const Source& child : source.embedded) {
    if (child.rows->is_inner) conditions.push_back("EXISTS (" + matches(child, &source) + ")");
  }
  return "SELECT 1 FROM " + from + where_clause(conditions);
}

void SelectWriter::add_column(const Source& source, const Selection& output, std::vector<Output>& outputs) {
  if (output.is_star() && source.table == nullptr) {
    outputs.push_back({sql_.counted(quote_name(source.alias) + ".*"), ""});
  } else if (output.is_star()) {
    for (const Column& column : source.table->columns) {
      const std::string value = column_of(source.alias, column.name);
      outputs.push_back(
          {sql_.counted(column.to_json.empty() ? value : column.to_json + "(" + value + ")"), column.name});
    }
  } else {
    std::string value = output.field.column.empty() ? "1" : field(source.alias, source.table, output.field);
    const Column* column = column_in(source.table, output.field);
    if (column != nullptr && !column->to_json.empty() && output.field.path.empty())
      value = column->to_json + "(" + value + ")";
    outputs.push_back({sql_.counted(cast_to(value, output.cast)), output.key, output.aggregate, output.aggregate_cast});
  }
}

// Returns the join. Its subquery has one row if `parent` has matching rows in `child`, and otherwise none.
std::string SelectWriter::add_embedded(const Source& child, const Source& parent, std::vector<Output>& outputs) {
  const Selection& rows = *child.rows;
  Query query = select(child, &parent);
  const std::string alias = quote_name(child.join_alias);
  Names lists;
  if (rows.is_spread) {
    for (Output& output : query.outputs) {
      output.sql = column_of(child.join_alias, output.key);
      if (!child.is_to_one()) {
        if (!output.aggregate.empty())
          reject(400, "PGRST127", "Feature not implemented",
                 "Aggregates are not implemented for one-to-many or many-to-many spreads.");
        lists.push_back(fmt::format("json_agg({})::jsonb AS {}", output.sql, quote_name(output.key)));
        output.sql = "coalesce(" + output.sql + ", '[]')";
      }
      sql_.counted(output.sql);
      outputs.push_back(std::move(output));
    }
  } else if (!query.outputs.empty() && child.is_to_one()) {
    outputs.push_back({"row_to_json(" + alias + ".*)::jsonb", rows.key});
  } else if (!query.outputs.empty()) {
    lists.push_back("json_agg(" + alias + ".*)::jsonb AS list");
    outputs.push_back({"coalesce(" + alias + ".list, '[]')", rows.key});
  }
  if (!child.is_to_one())
    query.text = lists.empty()
                     ? "SELECT 1 WHERE EXISTS (" + query.text + ")"
                     : fmt::format("SELECT {} FROM ({}) {} HAVING count(*) > 0", join(lists, ", "), query.text, alias);
  return fmt::format(" {} JOIN LATERAL ({}) {} ON true", rows.is_inner ? "INNER" : "LEFT", query.text, alias);
}

std::string SelectWriter::order_and_range(const Source& source) {
  const Selection& rows = *source.rows;
  Names terms;
  for (const Order& term : rows.order) {
    const Source& owner = term.embedded.empty() ? source : ordering_table(source, term);
    const bool is_embedded = &owner != &source;
    if (is_embedded && !owner.is_to_one())
      reject(400, "PGRST118", fmt::format("A related order on '{}' is not possible", term.embedded),
             fmt::format("'{}' and '{}' do not form a many-to-one or one-to-one relationship", rows.field.column,
                         term.embedded));
    terms.push_back(sql_.counted(
        field(is_embedded ? owner.join_alias : owner.alias, is_embedded ? nullptr : owner.table, term.field) +
        term.direction));
  }
  std::string text = terms.empty() ? "" : " ORDER BY " + join(terms, ", ");
  std::optional<int64_t> limit = rows.limit;
  if (const int64_t max_rows = request_.settings.max_rows; max_rows > 0 && !request_.is_write())
    limit = std::min(limit.value_or(max_rows), max_rows);
  if (limit) text += " LIMIT " + std::to_string(*limit);
  return rows.offset > 0 ? text + " OFFSET " + std::to_string(rows.offset) : text;
}

SelectWriter::Query SelectWriter::select(const Source& source, const Source* parent) {
  const Selection& rows = *source.rows;
  Names conditions, list, groups;
  std::string from = from_clause(source, parent, conditions);
  Query query;
  auto child = source.embedded.begin();
  for (const Selection& output : rows.outputs) {
    if (output.is_table)
      from += add_embedded(*child++, source, query.outputs);
    else
      add_column(source, output, query.outputs);
  }
  // The aggregates of a spread table apply to the rows of the enclosing query.
  for (Output& output : query.outputs) {
    if (output.aggregate.empty() || rows.is_spread)
      groups.push_back(std::to_string(list.size() + 1));
    else
      output.sql = cast_to(output.aggregate + "(" + output.sql + ")", output.aggregate_cast);
    list.push_back(output.key.empty() ? output.sql : output.sql + " AS " + quote_name(output.key));
  }
  const bool is_grouped = !groups.empty() && groups.size() < list.size();
  if (list.empty() && parent != nullptr) {
    // A table that is embedded without outputs still provides its columns for the order of the enclosing rows.
    const bool is_in_order = std::ranges::any_of(parent->rows->order, [&](const Order& term) {
      return !term.embedded.empty() && &ordering_table(*parent, term) == &source;
    });
    list.push_back(is_in_order ? quote_name(source.alias) + ".*" : "1");
  }
  if (parent != nullptr || !request_.is_write()) {
    for (const Filter& filter : rows.filters) conditions.push_back(condition(source, filter, EmbeddedTest::kJoin));
  }
  query.text = fmt::format("SELECT {} FROM {}{}{}{}", join(list, ", "), from, where_clause(conditions),
                           is_grouped ? " GROUP BY " + join(groups, ", ") : "", order_and_range(source));
  return query;
}

std::string SelectWriter::page(const Source& root) { return select(root, nullptr).text; }

Names SelectWriter::write_conditions(const Source& root) {
  Names conditions;
  for (const Filter& filter : root.rows->filters)
    conditions.push_back(condition(root, filter, EmbeddedTest::kRejected));
  return conditions;
}

std::string SelectWriter::result_columns(const Source& root, const Names& extra) {
  if (root.table == nullptr) return quote_name(root.alias) + ".*";
  std::set<std::string> names(extra.begin(), extra.end());
  Names list;
  if (request_.returns_rows()) {
    if (std::ranges::any_of(root.rows->outputs, &Selection::is_star)) {
      for (const Column& column : root.table->columns) names.insert(column.name);
    }
    for (const Selection& output : root.rows->outputs) {
      if (!output.is_table && !output.field.column.empty()) names.insert(output.field.column);
    }
    for (const Order& term : root.rows->order) {
      if (term.embedded.empty()) names.insert(term.field.column);
    }
    for (const Source& child : root.embedded) {
      names.insert(child.link.parent.columns.begin(), child.link.parent.columns.end());
      if (child.function != nullptr && list.empty())
        list.push_back(
            fmt::format("{}.*::{} AS {}", quote_name(root.alias), root.table->sql_name, quote_name(kWholeRow)));
    }
  }
  if (!request_.is_write()) {
    for (const Filter& filter : root.rows->filters) collect_filtered_columns(root, filter, names);
  }
  // `select=count` is the aggregate function of the row, so the outer query must compute it.
  if (root.table->find_column("count") == nullptr) names.erase("count");
  for (const std::string& name : names) list.push_back(column_of(root.alias, name));
  return list.empty() ? "1" : join(list, ", ");
}

}  // namespace helium::postgrest
