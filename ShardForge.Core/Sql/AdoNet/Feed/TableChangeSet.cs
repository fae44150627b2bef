using ShardForge.Sql.AdoNet;
using ShardForge.Sql.AdoNet.Feed;
using ShardForge.Sql.Types;

namespace ShardForge.Sql;

/// <summary>
/// The changes of a table that were committed at one timestamp, or for a hosted consumer that is behind, at several. A transaction is never
/// divided between sets.
/// </summary>
public sealed class TableChangeSet
{
    internal TableChangeSet(FeedPosition position, IReadOnlyList<TableRowChange>? changes, WatchedVersion version) =>
        (Position, Changes, IsReset, Version) = (position, changes ?? [], changes is null, version);

    /// <summary>The position up to which all changes have been delivered. Store it to resume from it.</summary>
    public FeedPosition Position { get; }

    /// <summary>The time of the last commit in the set, by the cluster's clock.</summary>
    public DateTimeOffset CommittedAt => Position.Timestamp.Time;

    /// <summary>
    /// The changes in commit order. Each commit has the net change of each row, with the deletes first. A change of the primary key is a
    /// delete and an insert.
    /// </summary>
    public IReadOnlyList<TableRowChange> Changes { get; }

    /// <summary>
    /// Whether any row may have changed, although <see cref="Changes"/> is empty. The table was truncated or rewritten, has gained or lost
    /// a partition with rows, another table or database has taken its name, an enum value was renamed, or the changed rows exceed
    /// <see cref="Limits.TransactionBytesMax"/>. Discard what you have derived from the table, and reload it with
    /// <see cref="ReadRowsAsync"/>.
    /// </summary>
    public bool IsReset { get; }

    /// <summary>Whether this set only reports that no row has changed up to <see cref="Position"/>.</summary>
    public bool IsProgress => Changes.Count == 0 && !IsReset;

    /// <summary>The table as it is at <see cref="Position"/>.</summary>
    internal WatchedVersion Version { get; }

    /// <summary>The stored size of the old and new rows.</summary>
    internal long Bytes { get; init; }

    /// <summary>
    /// Streams all rows that the table had at <see cref="Position"/>, whatever it is called now. Later sets apply to exactly these rows,
    /// which is not true of the rows that a query returns.
    /// </summary>
    /// <exception cref="HistoryGoneException">The position is older than the history window.</exception>
    public IAsyncEnumerable<TableRow> ReadRowsAsync(CancellationToken cancellationToken = default) =>
        Version.ReadAsync(Position.Timestamp, cancellationToken);
}

/// <summary>What a transaction has done to a row.</summary>
public enum RowChangeKind
{
    /// <summary>The row is new.</summary>
    Insert,

    /// <summary>The row existed before, and still does.</summary>
    Update,

    /// <summary>The row is gone.</summary>
    Delete,
}

/// <summary>One row before and after a transaction.</summary>
public sealed class TableRowChange
{
    internal TableRowChange(FeedPosition position, TableRow? before, TableRow? after) => (Position, Old, New) = (position, before, after);

    /// <summary>The position of the commit that made the change. The changes of one transaction have the same one.</summary>
    public FeedPosition Position { get; }

    /// <summary>Whether the row was inserted, updated or deleted.</summary>
    public RowChangeKind Kind => Old is null ? RowChangeKind.Insert : New is null ? RowChangeKind.Delete : RowChangeKind.Update;

    /// <summary>The row before the transaction, or null for an insert.</summary>
    public TableRow? Old { get; }

    /// <summary>The row after the transaction, or null for a delete.</summary>
    public TableRow? New { get; }

    /// <summary>The new row, or the old one for a delete.</summary>
    public TableRow Row => New ?? Old!;
}

/// <summary>A row with the columns that its table had at the time, except for virtual generated columns. Immutable.</summary>
public sealed class TableRow
{
    private readonly WatchedPart _part;
    private readonly SqlValue[] _values;

    internal TableRow(WatchedPart part, SqlValue[] values) => (_part, _values) = (part, values);

    /// <summary>The names of the columns, in the order of <c>select *</c>.</summary>
    public IReadOnlyList<string> Columns => _part.ColumnNames;

    /// <summary>A column's value as a data reader returns it, or null for NULL.</summary>
    /// <exception cref="KeyNotFoundException">The row has no such column.</exception>
    public object? this[string column] => Get<object?>(column);

    /// <summary>Returns a column's value. Any value can be read as a string, in PostgreSQL's text format.</summary>
    /// <exception cref="KeyNotFoundException">The row has no such column.</exception>
    /// <exception cref="InvalidCastException">The type cannot hold the value, or NULL.</exception>
    public T Get<T>(string column)
    {
        int ordinal = _part.OrdinalOf(column);
        (SqlType type, SqlValue value) = (_part.Table.Columns[ordinal].Type, _values[ordinal]);
        if (value.IsNull)
            return default(T) is null ? default! : throw new InvalidCastException($"Column {column} is NULL.");
        object read = typeof(T) == typeof(string)
            ? type.Format.Format(value, _part.Context) : ClrValues.FromSql(type, value, _part.Context);
        return read is T wanted ? wanted : (T)ClrConversions.Convert(read, Nullable.GetUnderlyingType(typeof(T)) ?? typeof(T));
    }

    /// <summary>Returns a value by the name that its column has in the table, which a view may hide.</summary>
    internal SqlValue GetStored(string column) => _values[_part.Table.FindColumn(column)];
}
