using System.Buffers;
using ShardForge.Backup;
using ShardForge.Backup.Restore;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Transactions;

namespace ShardForge.Admin.Restoring;

/// <summary>
/// Restores the SQL catalog of a backup into a cluster, whole, one database (<see cref="DatabaseImport"/>), or selected tables
/// (<see cref="TableImport"/>).
/// </summary>
/// <remarks>
/// Every restored table and sequence gets a storage id that is new in this cluster. Nodes cache sequence values and statistics by those
/// ids, and the catalog by its version, so no cached state can apply to the restored objects.
/// </remarks>
internal sealed class RestoredCatalog(SqlEngine engine) : IRestoredCatalog
{
    private static readonly PlacedRange s_states = SystemTables.RangeOf(SystemTables.SequenceValues.Id, SystemTables.SequenceValues.Id);

    private SortedDictionary<byte[], byte[]> _rows = [];
    private CatalogImage _source = CatalogImage.Empty;
    private CatalogImage[] _databases = [];
    private RestoreOptions _options = null!;
    private string? _target;        // the database to create or to import tables into
    private Table[]? _chosen;       // null when whole databases are restored

    public KeyRange Definitions { get; } = SystemTables.RangeOf(SystemTables.Version.Id, Oids.FirstUserId - 1).Keys;

    public IReadOnlyList<string> Warnings { get; private set; } = [];

    private IEnumerable<Table> Tables => _chosen ?? _databases.SelectMany(static each => each.Tables);

    public bool IsDefinition(ReadOnlySpan<byte> key)
    {
        foreach (PlacedRange range in CatalogRows.Ranges)
        {
            if (range.Keys.Contains(key))
                return true;
        }

        return s_states.Keys.Contains(key);
    }

    public async Task LoadAsync(
        SortedDictionary<byte[], byte[]> definitions, RestoreOptions options, CancellationToken cancellationToken)
    {
        (_rows, _options) = (definitions, options);
        CatalogReader catalogs = new();
        _source = await catalogs.ReadAsync(new BackupCatalogRowStore(definitions), cancellationToken).ConfigureAwait(false);
        if (options.Database is { } name)
        {
            _source = catalogs.Of(_source, _source.Databases.Find(name, engine.ClusterName)?.Id ?? throw new ConfigurationException(
                "Database",
                $"There was no database {name} at that moment. The default one is also called postgres. Nothing was restored."));
        }

        _databases = options.IsPartOfSql ? [_source] : [.. _source.Databases.All.Select(each => catalogs.Of(_source, each.Id))];
        _target = options.TargetDatabase ?? options.Database;
        _chosen = options.Tables.Count == 0 ? null : [.. options.Tables.Select(Find).DistinctBy(static table => table.Id)];
    }

    public async Task<IReadOnlyList<PrefixMove>> PlaceAsync(CancellationToken cancellationToken)
    {
        // A dry run that is rolled back finds conflicts now, instead of after hours of copying.
        await engine.Client.RunInTransactionAsync(
            async (transaction, token) =>
            {
                TransactionWrites.Savepoint before = transaction.SetSavepoint();
                await WriteAsync(transaction, [.. Tables], static (sequence, _) => new(sequence), token).ConfigureAwait(false);
                return transaction.TryRollbackTo(before);
            },
            RestoreRecord.Publishing, cancellationToken).ConfigureAwait(false);
        List<PrefixMove> moves = [];
        foreach (Table table in Tables)
        {
            long storage = await engine.SchemaChanges.Ids.TakeForTableAsync(cancellationToken).ConfigureAwait(false);
            foreach (TableIndex index in table.Indexes)
                moves.Add(new PrefixMove(PrefixOf(table.StorageId, index.StorageId), PrefixOf(storage, index.Id)));
            moves.Add(new PrefixMove(PrefixOf(table.StorageId, LargeValue.IndexId), PrefixOf(storage, LargeValue.IndexId)));
        }

        return moves;
    }

    // An open transaction could otherwise drop, rename or overload what the tables use, or call what they overload.
    public async Task WithLocksAsync(Func<Task> publish, CancellationToken cancellationToken)
    {
        using SqlSession? session = _chosen is null ? null : new(engine);
        if (session is not null)
        {
            CatalogImage target = await engine.Client.RunInTransactionAsync(
                async (transaction, token) =>
                    await engine.Catalogs.ReadAsync(new TransactionStore(transaction, engine.Client), token).ConfigureAwait(false),
                RestoreRecord.Publishing, cancellationToken).ConfigureAwait(false);
            DatabaseId database = (_target is null ? null : target.Databases.Find(_target, engine.ClusterName)?.Id) ?? target.Database;
            await session.TableLocks.TakeAsync(DdlLocks.OfAllDdl(database, isExclusive: true), waits: true, cancellationToken)
                .ConfigureAwait(false);
        }

        await publish().ConfigureAwait(false);
    }

    public Task PublishAsync(ClientTransaction transaction, IReadOnlyList<PrefixMove> moves, CancellationToken cancellationToken)
    {
        Dictionary<long, long> storages = moves.Select(static move => (StorageOf(move.From), StorageOf(move.To))).Distinct().ToDictionary();
        Table[] moved = [.. Tables.Select(table => table with
        {
            StorageId = storages[table.StorageId],
            Epoch = null,
            Indexes = [.. table.Indexes.Select(static index => index with { StorageId = index.Id })],
        })];
        return WriteAsync(transaction, moved, MoveStateAsync, cancellationToken);

        async ValueTask<Sequence> MoveStateAsync(Sequence sequence, CancellationToken token)
        {
            long state = SequenceState.IdOf(
                await engine.SchemaChanges.Ids.TakeForTableAsync(token).ConfigureAwait(false), SequenceState.SlotOf(sequence.StateId));
            if (_rows.TryGetValue(SequenceState.KeyOf(sequence.StateId), out byte[]? stands))
                transaction.Put(SequenceState.KeyOf(state), stands);
            return sequence with { StateId = state };
        }
    }

    private async Task WriteAsync(
        ClientTransaction transaction, Table[] tables, Func<Sequence, CancellationToken, ValueTask<Sequence>> moveState,
        CancellationToken cancellationToken)
    {
        TransactionStore store = new(transaction, engine.Client);
        CatalogImage target = await engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        if (_chosen is not null && _target is not null)
        {
            target = engine.Catalogs.Of(target, target.Databases.Find(_target, engine.ClusterName)?.Id
                ?? throw new InvalidOperationException($"The cluster has no database {_target}. Create it first. No table was restored."));
            store = new TransactionStore(transaction, engine.Client) { Database = target.Database };
        }

        if (_chosen is not null)
        {
            await ImportTablesAsync(store, target, tables, MoveAsync, cancellationToken).ConfigureAwait(false);
            return;
        }

        List<Sequence> sequences = await MoveAsync(_databases.SelectMany(static each => each.Sequences)).ConfigureAwait(false);
        if (_target is not null)
            await new DatabaseImport(engine, _source, target, store).RunAsync(_target, RowsOf(tables, sequences), cancellationToken)
                .ConfigureAwait(false);
        else
            await ReplaceAllAsync(store, target, tables, sequences, cancellationToken).ConfigureAwait(false);

        ValueTask<List<Sequence>> MoveAsync(IEnumerable<Sequence> all) =>
            all.ToAsyncEnumerable().Select(moveState).ToListAsync(cancellationToken);
    }

    private async Task ImportTablesAsync(TransactionStore store, CatalogImage target, Table[] tables,
        Func<IEnumerable<Sequence>, ValueTask<List<Sequence>>> moveStates, CancellationToken cancellationToken)
    {
        using SqlSession session = new(engine.For(target.Databases.Find(target.Database)!));
        StoredDefinitions source = new(_source, session.CreateContext(_source)), before = new(target, session.CreateContext(target));
        (TableDependencies needs, TableImport import) = (new(source, tables), new(_source, target, store));
        import.Run(tables, await moveStates(needs.SequencesMissingIn(target)).ConfigureAwait(false), needs);
        CatalogImage after = await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        DdlContext context = new(store, after, session.CreateContext(after), cancellationToken);
        string[] differences =
            [.. import.Differences, .. await new ImportedDefinitions(import, source, before, context).KeepAsync().ConfigureAwait(false)];
        _options.RequireAccepted(differences, "No table was restored.");
        Warnings = [.. import.Warnings, .. differences];
    }

    private async Task ReplaceAllAsync(
        TransactionStore store, CatalogImage target, Table[] tables, List<Sequence> sequences, CancellationToken cancellationToken)
    {
        RequireEmpty(target);
        if (_source.Version == Guid.Empty)
            return;
        foreach (PlacedRange range in CatalogRows.Ranges)
        {
            foreach ((byte[] key, _) in await store.ScanAsync(range, new ScanOptions(), cancellationToken).ToListAsync(cancellationToken)
                .ConfigureAwait(false))
                store.Put(key, null);
        }

        IEnumerable<StoredEntry> rows =
        [
            .. _rows.Where(static row => !s_states.Keys.Contains(row.Key)).Select(static row => new StoredEntry(row.Key, row.Value)),
            .. RowsOf(tables, sequences).Select(static each => each.Row with { Key = DatabaseTables.Place(each.Database, each.Row.Key) }),

            // A new table's id is its first storage id: it must be above those of this cluster's dropped tables, too.
            CatalogRows.OfVersion(store.NextRowId(), Math.Max(_source.NextId, target.NextId)),
        ];
        foreach (StoredEntry row in rows)
            store.Put(row.Key, row.Value);
    }

    private static IEnumerable<(DatabaseId Database, StoredEntry Row)> RowsOf(Table[] tables, List<Sequence> sequences) =>
        tables.SelectMany(CatalogRows.Of, static (table, row) => (table.Catalog!.Database, row))
            .Concat(sequences.Select(static sequence => (sequence.Database, CatalogRows.Of(sequence))));

    // A host creates the role and the empty database of its connection string at its start. They may stay if the backup has the same
    // ones, because open sessions then remain what they are. With other ids, a session could pass to a stranger's role or database.
    private void RequireEmpty(CatalogImage target)
    {
        string? found = FindObject(target)
            ?? target.Security.Roles.Where(role => SecurityImage.Empty.Find(role.Name) is null
                    && _source.Security.Find(role.Oid)?.Name != role.Name)
                .Select(static role => $"role {role.Name}").FirstOrDefault()
            ?? target.Databases.All.Where(each => !MayStay(each) || FindObject(engine.Catalogs.Of(target, each.Id)) is not null)
                .Select(static each => $"database {each.Name}").FirstOrDefault();
        if (found is not null)
        {
            throw new InvalidOperationException(
                $"The cluster is not empty: it has the {found}. Drop its objects, restore single tables or a range of keys, "
                + "or restore into another cluster. If your application creates objects at its start, such as the database and the role "
                + "of its connection string, start the empty cluster with `shardforge serve` instead. No table was restored.");
        }

        bool MayStay(DatabaseEntry database) => database.Id.IsBuiltIn
            || (_source.Databases.Find(database.Id) is { } saved && saved.Name == database.Name && saved.LockSlot == database.LockSlot);

        static string? FindObject(CatalogImage catalog) => NamedObject.AllOf(catalog)
            .LastOrDefault(static item => item is not { Schema: null, Name: CatalogImage.PublicSchema })?.ToString();
    }

    private Table Find(string name)
    {
        string[] parts;
        try
        {
            parts = [.. IdentifierText.Split(name ?? "", isStrict: true).Elements.Select(static part => part.Text)];
        }
        catch (SqlException error)
        {
            throw new ConfigurationException("Tables", $"'{name}' is not a valid table name. Nothing was restored.", error);
        }

        if (parts.Length <= 2 && _source.TryGetTable(parts.Length == 2 ? parts[0] : CatalogImage.PublicSchema, parts[^1], out Table? table)
            && _source.FindMaterialized(table.Id) is null)
            return table;
        IEnumerable<string> known = _source.Tables.Where(each => _source.FindMaterialized(each.Id) is null)
            .OrderByDescending(each => each.Name.Equals(parts[^1], StringComparison.OrdinalIgnoreCase)).Take(10)
            .Select(static each => $"{Identifiers.Quote(each.Schema)}.{Identifiers.Quote(each.Name)}");
        throw new ConfigurationException(
            "Tables",
            $"There was no table {name} at that moment. Among those that were: {string.Join(", ", known.DefaultIfEmpty("none"))}. "
            + "Nothing was restored.");
    }

    private static byte[] PrefixOf(long table, long index)
    {
        ArrayBufferWriter<byte> prefix = new(32);
        TableKey.AppendPrefix(prefix, table, index);
        return NamespaceKey.Prefix(KeyNamespace.Tables, prefix.WrittenSpan).Start.ToArray();
    }

    private static long StorageOf(byte[] prefix)
    {
        ReadOnlySpan<byte> bytes = prefix.AsSpan(NamespaceKey.HeadBytes);
        return KeyEncoding.ReadInteger(ref bytes);
    }
}
