using System.Collections.Concurrent;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog;

/// <summary>The materialized rows of a system relation, which can be scanned or looked up by the value of a column.</summary>
internal sealed class SystemTable(SystemRelation relation, ServerView server)
{
    private readonly ConcurrentDictionary<int, ILookup<SqlValue, object>> _lookups = new();
    private readonly SystemRows _source = relation.Rows;

    public IReadOnlyList<object> Rows { get; } = [.. relation.Rows.Read(server)];

    /// <summary>
    /// Finds the rows with a value. The first lookup on a column builds a hash index, because clients repeat the same lookups.
    /// </summary>
    public IEnumerable<object> Find(int column, SqlValue value, EvaluationContext context) => value.IsNull ? [] : _lookups.GetOrAdd(
        column, static (column, asked) => asked.Table.Rows.ToLookup(
            row => asked.Table.Get(row, column, asked.Context), new ValueComparer(asked.Table.TypeOf(column))),
        (Table: this, Context: context))[value];

    public SqlValue Get(object row, int column, EvaluationContext context) => _source.Get(row, column, context);

    private SqlType TypeOf(int column) => relation.Columns[column].Type;

    private sealed class ValueComparer(SqlType type) : IEqualityComparer<SqlValue>
    {
        public bool Equals(SqlValue left, SqlValue right) =>
            left.IsNull || right.IsNull ? left.IsNull == right.IsNull : type.Format.Compare(left, right) == 0;

        public int GetHashCode(SqlValue value) => value.IsNull ? 0 : type.Format.Hash(value);
    }
}
