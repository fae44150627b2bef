using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>A watched table in one version of the catalog. Immutable.</summary>
internal sealed class WatchedVersion(WatchedDatabase database, uint oid, WatchedPart? root, WatchedPart[] parts)
{
    private Dictionary<long, WatchedPart>? _partsById;

    public WatchedDatabase Database => database;

    /// <summary>The table's OID, or 0 if it does not exist yet.</summary>
    public uint Oid => oid;

    /// <summary>The table itself, or null if it does not exist yet.</summary>
    public WatchedPart? Root => root;

    /// <summary>The tables that hold its rows.</summary>
    public WatchedPart[] Parts => parts;

    public IEnumerable<Table> Tables => parts.Select(static part => part.Table);

    /// <summary>The catalog, or null if the table does not exist yet.</summary>
    public CatalogImage? Catalog { get; init; }

    /// <summary>Whether the name belongs to a view whose rows are not those of the table, which was followed by its OID.</summary>
    public bool IsHidden { get; init; }

    /// <summary>Whether the table was found by its name, or that of its view, and not by its OID.</summary>
    public bool HasName { get; init; }

    /// <summary>A text that differs between two versions if a query of the same stored rows may return something else.</summary>
    public string Shape => field ??= root is null ? "" : string.Join('\n', (IEnumerable<string>)
    [
        $"{oid} {IsHidden} {string.Join(' ', root.Columns)}",
        string.Join(' ', root.Table.PrimaryKey.Columns.Select(static column => column.ColumnId)),
        .. root.Table.Columns.Select(static column => $"{column.Id} {column.Name} {column.Modifier} {column.Generated}"),
        .. TypesOf([root]).Select(static type =>
            $"{type.Oid} {type.Collation} {string.Join(' ', type.Fields?.Select(static each => each.Name) ?? [])}"),
    ]);

    /// <summary>Whether an enum value of an earlier version has another name now, which has changed no stored row.</summary>
    public bool HasRenamedValueOf(WatchedVersion earlier) => ValuesOf(parts)
        .Join(ValuesOf(earlier.Parts), static now => now.Id, static then => then.Id, static (now, then) => now.Name != then.Name)
        .Contains(true);

    public bool HasStoragesOf(WatchedVersion other) => other == this
        || parts.Select(static part => part.Table.StorageId).SequenceEqual(other.Parts.Select(static part => part.Table.StorageId));

    public WatchedPart? FindPart(Table table) =>
        (_partsById ??= parts.ToDictionary(static part => part.Table.Id)).GetValueOrDefault(table.Id);

    /// <summary>Streams the rows at a timestamp at which this is the table's version.</summary>
    public async IAsyncEnumerable<TableRow> ReadAsync(Timestamp at, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        StoreClient client = database.Client;
        using IDisposable history = client.Context.Snapshots.Open(client.Context.Timestamps.LastKnown, at);
        RowSnapshot snapshot = new(client.Context.Reads, at, OwnWrites.None);
        foreach (WatchedPart part in parts)
        {
            await foreach ((byte[] key, byte[] value) in client
                .ScanAsync(part.Rows, new ScanOptions { AtTimestamp = at }, cancellationToken).ConfigureAwait(false))
            {
                yield return await part.DecodeAsync(key, value, snapshot, [], cancellationToken).ConfigureAwait(false);
            }
        }
    }

    private static IEnumerable<((uint Type, long Order) Id, string Name)> ValuesOf(WatchedPart[] tables) =>
        from type in TypesOf(tables).Distinct()
        where type.Format is EnumFormat
        from value in ((EnumFormat)type.Format).Values
        select ((type.Oid, value.Integer), value.Text);

    /// <summary>Returns the types of the columns, and those inside their arrays, ranges and composite types.</summary>
    private static List<SqlType> TypesOf(WatchedPart[] tables)
    {
        List<SqlType> types = [];
        foreach (Column column in tables.SelectMany(static part => part.Table.Columns))
            column.Type.Contains(Note);
        return types;

        bool Note(SqlType type)
        {
            types.Add(type);
            return false;
        }
    }
}

/// <summary>A watched table, or one of its partitions or children, in one version of the catalog.</summary>
/// <param name="table">The table.</param>
/// <param name="context">The settings with which values are formatted.</param>
/// <param name="ofView">The columns of the view through which the table is watched, or null.</param>
internal sealed class WatchedPart(Table table, EvaluationContext context, (string Shown, string Stored)[]? ofView)
{
    public Table Table => table;

    public EvaluationContext Context => context;

    public PlacedRange Rows { get; } = table.IsPartitioned ? default : RowSnapshot.RowsOf(table);

    /// <summary>The columns that a row shows, each with its name in the table.</summary>
    public (string Shown, string Stored)[] Columns { get; } = ofView is not null
        ? Array.FindAll(ofView, each => !table.Columns[table.FindColumn(each.Stored)].IsVirtual)
        : [.. table.Columns.Where(static column => column is { IsHidden: false, IsVirtual: false })
            .Select(static column => (column.Name, column.Name))];

    public IReadOnlyList<string> ColumnNames => field ??= [.. Columns.Select(static column => column.Shown)];

    /// <summary>The names under which a row shows the columns of its primary key, or null if it does not show them all.</summary>
    public IReadOnlyList<string>? ShownPrimaryKey
    {
        get
        {
            string[] shown = [.. table.PrimaryKey.Columns.Select(key => table.Columns[table.IndexOfColumn(key.ColumnId)].Name)
                .Select(stored => Array.Find(Columns, each => each.Stored == stored).Shown).OfType<string>()];
            return shown.Length == table.PrimaryKey.Columns.Count ? shown : null;
        }
    }

    /// <summary>Decodes a row, with the large values that it has in a snapshot.</summary>
    /// <remarks>The versions of a row share the values in <paramref name="known"/>, so that an unchanged one is read once.</remarks>
    public async ValueTask<TableRow> DecodeAsync(byte[] key, byte[] value, RowSnapshot snapshot,
        Dictionary<(LargeValue, SqlType), SqlValue> known, CancellationToken cancellationToken)
    {
        SqlValue[] row = table.Storage.Read(key, value);
        for (int i = 0; i < row.Length; i++)
        {
            if (row[i].Reference is not UnreadValue(var pointer, var type, _))
                continue;
            row[i] = known[(pointer, type)] = known.TryGetValue((pointer, type), out SqlValue read) ? read
                : (await new LargeValueReader(snapshot, cancellationToken).LoadAsync([row[i]]).ConfigureAwait(false))[0];
        }

        return new(this, row);
    }

    /// <summary>Finds a column as a data reader does: by its exact name, or else without regard to case. Returns its stored name.</summary>
    public string? FindStored(string column) => Array.Find(Columns, each => each.Shown == column).Stored
        ?? Array.Find(Columns, each => each.Shown.Equals(column, StringComparison.OrdinalIgnoreCase)).Stored;

    public int OrdinalOf(string column) => table.FindColumn(FindStored(column)
        ?? throw new KeyNotFoundException($"The row has no column {column}. Its columns are {string.Join(", ", ColumnNames)}."));
}
