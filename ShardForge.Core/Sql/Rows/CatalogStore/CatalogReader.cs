using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>
/// Reads the catalog as of a statement's snapshot (R44), and caches recent versions in memory. There is one for each node. Safe for
/// concurrent use.
/// </summary>
internal sealed class CatalogReader
{
    // Several versions are cached, because each session with uncommitted DDL has its own.
    private const int ImagesMax = 32;

    private readonly Lock _gate = new();
    private readonly LinkedList<CatalogImage> _images = new();
    private readonly SharedKey _version = new(SystemTables.Version.Storage.KeyOf([SqlValue.From(0L), default, default]));
    private volatile Tuple<byte[], CatalogImage>? _last;        // the version row that was read last, and its catalog

    /// <summary>The key of the version row, which every catalog change writes.</summary>
    public byte[] VersionKey => _version.Key;

    /// <summary>The version row as a shared key, which every statement reads.</summary>
    public SharedKey Version => _version;

    /// <summary>Returns whether this node knows, without I/O, that a catalog is current at a timestamp.</summary>
    public bool IsCurrent(CatalogImage catalog, TransactionContext context, Timestamp readAt) =>
        _version.TryGet(context, readAt, out byte[]? row) && IsVersionOf(row, catalog);

    /// <summary>Returns whether this node's lease (R81) proves that a catalog is the newest, and already was at a timestamp.</summary>
    public bool IsLeased(CatalogImage catalog, Timestamp since) => _version.Lease is { } lease && lease.TryGet(since, out byte[]? row)
        && (row is null ? catalog == CatalogImage.Empty : IsVersionOf(row, catalog));

    /// <summary>Returns whether a version row is known to belong to a catalog.</summary>
    public bool IsVersionOf(byte[]? row, CatalogImage catalog) => VersionOf(catalog) is { } known && known.AsSpan().SequenceEqual(row);

    /// <summary>Returns a catalog's version row, or null if that catalog is not the most recently read.</summary>
    public byte[]? VersionOf(CatalogImage catalog) => _last is { } last && last.Item2 == catalog ? last.Item1 : null;

    /// <summary>Returns the catalog at the store's snapshot. This costs a single row read unless DDL has changed the version.</summary>
    public ValueTask<CatalogImage> ReadAsync(IRowStore store, CancellationToken cancellationToken) =>
        ReadSnapshotAsync(store.ForCatalog(), cancellationToken);

    /// <summary>Reads the latest committed catalog in a separate transaction.</summary>
    public async ValueTask<CatalogImage> ReadLatestAsync(StoreClient client, CancellationToken cancellationToken)
    {
        ClientTransaction transaction = await client.BeginTransactionAsync(options: null, cancellationToken).ConfigureAwait(false);
        try
        {
            return await ReadSnapshotAsync(new TransactionStore(transaction, client), cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            transaction.Rollback();
        }
    }

    private async ValueTask<CatalogImage> ReadSnapshotAsync(IRowStore store, CancellationToken cancellationToken)
    {
        byte[]? row = await store.GetSharedAsync(_version, cancellationToken).ConfigureAwait(false);
        if (row is null)
            return CatalogImage.Empty;
        if (_last is { } last && last.Item1.AsSpan().SequenceEqual(row))
            return last.Item2;
        CatalogImage catalog = await FindOrLoadAsync(row, store, cancellationToken).ConfigureAwait(false);
        _last = new(row, catalog);
        return catalog;
    }

    private async ValueTask<CatalogImage> FindOrLoadAsync(byte[] row, IRowStore store, CancellationToken cancellationToken)
    {
        SqlValue[] values = SystemTables.Version.Storage.Read(VersionKey, row);
        Guid version = values[1].Uuid;
        if (Find(version) is { } known)
            return known;
        CatalogImage read = await LoadAsync(version, values[2].Integer, store, cancellationToken).ConfigureAwait(false);
        Keep(read);
        return read;
    }

    private CatalogImage? Find(Guid version)
    {
        lock (_gate)
        {
            for (LinkedListNode<CatalogImage>? node = _images.First; node is not null; node = node.Next)
            {
                if (node.Value.Version == version)
                    return node.Value;
            }

            return null;
        }
    }

    private void Keep(CatalogImage image)
    {
        lock (_gate)
        {
            _images.AddFirst(image);
            if (_images.Count > ImagesMax)
                _images.RemoveLast();
        }
    }

    private static async ValueTask<CatalogImage> LoadAsync(Guid version, long nextId, IRowStore store, CancellationToken cancellationToken)
    {
        Dictionary<long, List<SqlValue[]>> rows = [];
        foreach (Table table in SystemTables.All)
            rows.Add(table.Id, []);
        await foreach (KeyValuePair<byte[], byte[]> entry in store
            .ScanAsync(SystemTables.Everything, new ScanOptions(), cancellationToken).ConfigureAwait(false))
        {
            ReadOnlySpan<byte> key = NamespaceKey.BytesOf(entry.Key);
            long id = KeyEncoding.ReadInteger(ref key);
            rows[id].Add(SystemTables.Get(id).Storage.Read(entry.Key, entry.Value));
        }

        SecurityImage security = await SecurityTables.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        ObjectImage defined = await ObjectTables.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        ILookup<long, Column> columns = rows[SystemTables.Columns.Id].OrderBy(static row => row[2].Integer)
            .ToLookup(static row => row[0].Integer, row => ToColumn(row, defined.Types));
        ILookup<long, SqlValue[]> indexes = ByTable(rows[SystemTables.Indexes.Id]);
        ILookup<long, SqlValue[]> checks = ByTable(rows[SystemTables.Constraints.Id]);
        ILookup<long, SqlValue[]> references = ByTable(rows[SystemTables.References.Id]);
        return new CatalogImage(
            version, nextId, rows[SystemTables.Schemas.Id].Select(static row => KeyValuePair.Create(row[0].Text, row[1].Integer)),
            rows[SystemTables.Tables.Id].Select(
                row => ToTable(row, columns[row[0].Integer], [.. indexes[row[0].Integer]], checks[row[0].Integer]) with
                {
                    ForeignKeys = [.. references[row[0].Integer].Select(ToForeignKey)],
                }),
            rows[SystemTables.Sequences.Id].Select(ToSequence), rows[SystemTables.Views.Id].Select(View.FromRow))
        {
            Security = security,
            Defined = defined,
        };
    }

    private static ILookup<long, SqlValue[]> ByTable(List<SqlValue[]> rows) => rows.ToLookup(static row => row[0].Integer);

    private static Table ToTable(SqlValue[] row, IEnumerable<Column> columns, SqlValue[][] indexes,
        IEnumerable<SqlValue[]> checks) => new()
        {
            Id = row[0].Integer,
            StorageId = row[6].Integer,
            Options = [.. row[7].Array.Elements.Select(static option => option.Text)],
            Schema = row[1].Text,
            Name = row[2].Text,
            NextPartId = (int)Math.Max(row[3].Integer, indexes.Max(static index => index[1].Integer) + 1),
            Epoch = row[4].IsNull ? null : row[4].Uuid,
            Oid = row[5].Integer,
            Columns = [.. columns],
            Indexes = [.. indexes.Select(ToIndex)],
            Checks = [.. checks.Select(static check => new TableCheckConstraint((int)check[1].Integer, check[2].Text, check[3].Text)
            {
                Oid = check[4].Integer,
                IsValidated = check[5].Boolean,
            })],
        };

    private static Column ToColumn(SqlValue[] row, UserTypes types) => new()
    {
        Id = (int)row[1].Integer,
        Name = row[3].Text,
        Type = types.Find((uint)row[4].Integer)
            ?? throw new CorruptionException("the catalog of tables", 0,
                $"column {row[3].Text} has type {row[4].Integer}, which this build does not know."),
        Modifier = (int)row[5].Integer,
        IsNotNull = row[6].Boolean,
        IsHidden = row[7].Boolean,
        Identity = (IdentityKind)row[8].Integer,
        Default = row[9].IsNull ? null : row[9].Text,
        Missing = row[10].IsNull ? null : row[10].Text,
        SequenceId = row[11].IsNull ? null : row[11].Integer,
        Generated = row[12].IsNull ? null : row[12].Text,
    };

    private static TableIndex ToIndex(SqlValue[] row)
    {
        SqlValue[] numbers = row[5].Array.Elements;
        return new TableIndex
        {
            Id = (int)row[1].Integer,
            Name = row[2].Text,
            IsUnique = row[3].Boolean,
            IsConstraint = row[4].Boolean,
            Oid = row[6].Integer,
            Columns = [.. Enumerable.Range(0, numbers.Length / 2).Select(i => new IndexColumn(
                (int)numbers[2 * i].Integer, (numbers[(2 * i) + 1].Integer & 1) != 0, (numbers[(2 * i) + 1].Integer & 2) != 0)
            {
                Expression = row[8].Array.Elements[i] is { IsNull: false } expression ? expression.Text : null,
                OperatorClass = row[9].Array.Elements[i] is { IsNull: false } operators ? operators.Text : null,
            })],
            StorageId = row[7].Integer,
            Included = Numbers(row[10]),
            Condition = row[11].IsNull ? null : row[11].Text,
            PlacedBy = Numbers(row[12]),
            Timing = (ConstraintTiming)row[13].Integer,
            IsNullsNotDistinct = row[14].Boolean,
            IsHash = row[15].Boolean,
            Options = [.. row[16].Array.Elements.Select(static option => option.Text)],
            DataVersion = row[17].IsNull ? null : row[17].Text,
        };
    }

    private static ForeignKey ToForeignKey(SqlValue[] row) => new()
    {
        Id = (int)row[1].Integer,
        Name = row[2].Text,
        Columns = Numbers(row[3]),
        ReferencedTable = row[4].Integer,
        ReferencedColumns = Numbers(row[5]),
        IsMatchFull = row[6].Boolean,
        OnUpdate = (ReferentialAction)row[7].Integer,
        OnDelete = (ReferentialAction)row[8].Integer,
        OnDeleteColumns = Numbers(row[9]),
        Timing = (ConstraintTiming)row[10].Integer,
        IsValidated = row[11].Boolean,
        Oid = row[12].Integer,
    };

    private static int[] Numbers(SqlValue array) => [.. array.Array.Elements.Select(static element => (int)element.Integer)];

    public static Sequence ToSequence(SqlValue[] row) => new()
    {
        Id = row[0].Integer,
        Schema = row[1].Text,
        Name = row[2].Text,
        Start = row[3].Integer,
        Increment = row[4].Integer,
        Min = row[5].Integer,
        Max = row[6].Integer,
        IsCycle = row[7].Boolean,
        OwnerTable = row[8].Integer,
        StateId = row[9].Integer,
        OwnerColumn = (int)row[10].Integer,
        Type = SqlTypes.TryGet((uint)row[11].Integer, out SqlType? type) ? type : SqlTypes.Int8,
        Cache = row[12].Integer,
    };
}
