using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Creates unique violation errors (23505) with PostgreSQL's wording.</summary>
internal static class DuplicateKey
{
    public static SqlException OfNewRow(Table table, TableIndex index, SqlValue[] row, EvaluationContext context) =>
        IfNotReady(index) ?? Create(
            table, index, "duplicate key value violates unique constraint", $"{Describe(table, index, row, context)} already exists.");

    /// <summary>Returns the error for a conflict that PostgreSQL would not notice, or null if the index is ready.</summary>
    public static SqlException? IfNotReady(TableIndex index) => index.Marks.HasFlag(IndexMarks.NotReady)
        ? SqlException.NotSupported($"A conflict in the index \"{index.Name}\" while its indisready is false") : null;

    public static SqlException OfNewIndex(Table table, TableIndex index, SqlValue[] row, EvaluationContext context) =>
        Create(table, index, "could not create unique index", $"{Describe(table, index, row, context)} is duplicated.");

    private static SqlException Create(Table table, TableIndex index, string message, string detail) =>
        new(SqlState.UniqueViolation, $"{message} \"{index.Name}\"")
        {
            Detail = detail,
            SchemaName = table.Schema,
            TableName = table.Name,
            ConstraintName = index.Name,
        };

    public static string Describe(Table table, TableIndex index, SqlValue[] row, EvaluationContext context, string word = "Key")
    {
        IndexLayout layout = table.Storage.LayoutOf(index);
        IEnumerable<string> names = layout.Expressions.Select(
            (expression, i) => expression?.Print(context) ?? Identifiers.Quote(table.Columns[layout.Ordinals[i]].Name));
        IEnumerable<string> values = layout.Columns.Select(
            (column, i) => layout.ValueOf(i, row) is { IsNull: false } value ? column.Type.Format.Format(value, context) : "null");
        return $"{word} ({string.Join(", ", names)})=({string.Join(", ", values)})";
    }
}
