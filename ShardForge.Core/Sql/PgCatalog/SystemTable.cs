using System.Collections.Concurrent;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog;

/// <summary>The rows of a system relation, which can be scanned or looked up by the value of a column. Built on first use.</summary>
internal sealed class SystemTable(SystemRelation relation)
{
    private const int SingleLookupsMin = 64, CatalogRowsPerLookup = 16;

    private readonly ConcurrentDictionary<int, ILookup<SqlValue, object>> _lookups = new();
    private readonly SystemRows _source = relation.Rows;
    private object[]? _rows;
    private int _singleLookupCount;

    public IReadOnlyList<object> GetRows(ServerView server) => _rows ??= [.. _source.Read(server)];

    /// <summary>Finds the rows with a value.</summary>
    /// <remarks>
    /// Where the value identifies catalog objects, only their rows are built, so a lookup between two DDL statements does not cost in
    /// proportion to the catalog. Other lookups build a hash index, and so do these once they have cost about as much as the index would,
    /// or a scan has built all rows anyway.
    /// </remarks>
    public IEnumerable<object> Find(int column, SqlValue value, EvaluationContext context)
    {
        ServerView server = context.Server!;
        if (value.IsNull)
            return [];

        // Drivers look up hundreds of built-in types and functions in each database that they connect to.
        Dictionary<uint, object>? builtIn = column == 0 ? _source.BuiltIn : null;
        if (builtIn is not null && value.Integer == (uint)value.Integer && builtIn.TryGetValue((uint)value.Integer, out object? found))
            return [found];
        if (_lookups.TryGetValue(column, out ILookup<SqlValue, object>? lookup))
            return lookup[value];
        ValueComparer comparer = new(TypeOf(column));
        if (_rows is null && SystemKeys.FindObjects(relation, column, value, server.Catalog) is { } objects
            && Interlocked.Increment(ref _singleLookupCount)
                < SingleLookupsMin + (server.Catalog.Contents.Rows.Count / CatalogRowsPerLookup))
        {
            return (builtIn is null ? _source.Read(server.LimitTo(objects)) : _source.ReadDefined(server.LimitTo(objects)))
                .Where(row => comparer.Equals(Get(row, column, context), value));
        }

        IEnumerable<object> rows = builtIn is null ? GetRows(server) : _rows ?? _source.ReadDefined(server);
        return _lookups.GetOrAdd(column, rows.ToLookup(row => Get(row, column, context), comparer))[value];
    }

    /// <summary>Finds the rows with any of the values.</summary>
    public IEnumerable<object> FindAny(int column, SqlValue[] values, EvaluationContext context) =>
        values.Distinct(new ValueComparer(TypeOf(column))).SelectMany(value => Find(column, value, context));

    public SqlValue Get(object row, int column, EvaluationContext context) => _source.Get(row, column, context);

    private SqlType TypeOf(int column) => relation.Columns[column].Type;

    private sealed class ValueComparer(SqlType type) : IEqualityComparer<SqlValue>
    {
        public bool Equals(SqlValue left, SqlValue right) =>
            left.IsNull || right.IsNull ? left.IsNull == right.IsNull : type.Format.Compare(left, right) == 0;

        public int GetHashCode(SqlValue value) => value.IsNull ? 0 : type.Format.Hash(value);
    }
}
