using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Storage;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>Records a transaction's changes and truncates of published tables and its logical messages, in their order (R175).</summary>
/// <remarks>
/// A commit stores only the last version of each row. After <c>insert into outbox …; delete from outbox</c> that is a tombstone, and the
/// event is in the journal alone. Records wait in memory until they are many or the transaction commits, and then become writes.
/// </remarks>
internal sealed class TransactionJournal(TransactionStore store, CatalogImage catalog)
{
    // The first key of a commit may become its primary, which every lock repeats.
    private const int PendingBytesMax = 256 * 1024, FirstKeyBytesMax = 256, KeyBytesMax = 4_096;

    private static readonly object s_modesKey = new();

    // The storages that had no write when their recording began. Staged writes that were rolled back would later hide that.
    private readonly HashSet<long> _cleanStorages = [];

    /// <summary>All that a rollback to a savepoint has to restore.</summary>
    public Progress State { get; set; }

    /// <summary>Takes the records instead of the journal while a batch is written in another order than that of its rows.</summary>
    public RecordOrder? Order { get; set; }

    private ClientTransaction Transaction => store.Transaction;

    /// <summary>Decides how a transaction records the changes that it is about to make to a table.</summary>
    /// <param name="store">The transaction.</param>
    /// <param name="catalog">The statement's catalog.</param>
    /// <param name="table">The table.</param>
    /// <param name="isLoad">Whether the rows may bypass the write buffer, where a later call would look for them.</param>
    public static JournalMode ModeOf(TransactionStore store, CatalogImage? catalog, Table table, bool isLoad = false)
    {
        JournalMode mode = ChooseMode(store, catalog, table, isLoad);
        if (mode == JournalMode.None)
            return mode;

        // A cascade may reach a table that a trigger of its statement has given new storage.
        if (store.Uncommitted is not null)
            store.Journal!.AddCatalog(catalog?.FindTable(table.Id)?.StorageId == table.StorageId ? catalog : store.Catalog!);
        if (catalog is not null)
            store.Journal!.AddMembership(catalog, table);
        return mode;
    }

    private static JournalMode ChooseMode(TransactionStore store, CatalogImage? catalog, Table table, bool isLoad)
    {
        JournalMode wanted = catalog?.Defined.Publications is { Count: > 0 } ? WantedBy(catalog, table) : JournalMode.None;
        if (wanted == JournalMode.None && store.Journal is null && !isLoad)
            return JournalMode.None;

        // A journal has all changes of a table or none, also if the table is published or withdrawn during the transaction.
        TransactionJournal journal = Of(store, catalog ?? CatalogImage.Empty);
        JournalMode? known = journal.FindMode(table);
        JournalMode mode = known is { } first ? first == JournalMode.None || first > wanted ? first : wanted
            : wanted == JournalMode.None || !journal.HasAllChangesOf(table) ? JournalMode.None : wanted;
        if (mode != known)
            journal.SetMode(table, mode);
        return mode;
    }

    /// <summary>Whether a publication has a table or one of its partitions.</summary>
    public static bool IsPublished(CatalogImage? catalog, Table table) => catalog?.Defined.Publications is { Count: > 0 }
        && catalog.TreeOf(table).Any(each => WantedBy(catalog, each) != JournalMode.None);

    /// <summary>Begins a batch whose records are sorted afterwards. The result is null if the database has no publication.</summary>
    public static RecordOrder? BeginOrder(TransactionStore store, CatalogImage? catalog) =>
        catalog?.Defined.Publications is { Count: > 0 } ? new RecordOrder(Of(store, catalog)) : null;

    /// <summary>Records a TRUNCATE that is about to empty some tables. It is written at once, so that it commits on a full disk.</summary>
    public static void AddTruncate(TransactionStore store, CatalogImage catalog, List<Table> tables, TruncateOptions options)
    {
        // Changes that were not recorded have gone with their rows, so each table begins anew.
        foreach (Table table in tables.Where(each => store.Journal?.FindMode(each) == JournalMode.None))
            store.Journal!.State = store.Journal.State with { Modes = store.Journal.State.Modes!.Remove(table.Id) };
        List<Table> recorded = tables.FindAll(table => store.Journal?.FindMode(table) is not null
            || (catalog.Defined.Publications.Count > 0 && WantedBy(catalog, table) != JournalMode.None));
        if (recorded.Count == 0)
            return;
        TransactionJournal journal = Of(store, catalog);
        foreach (Table table in recorded)
        {
            journal.SetMode(table, journal.FindMode(table) ?? WantedBy(catalog, table));
            TableMarks.Write(store, table, TableMark.Journaled);
        }

        journal.State = journal.State with { Slot = journal.State.Slot ?? JournalKeys.FixedSlotOf(catalog) };
        journal.Order?.Abandon();
        journal.AddCatalog(catalog);
        recorded.ForEach(table => journal.AddMembership(catalog, table));
        journal.Add(new JournaledTruncate(options, recorded.ConvertAll(static table => table.Id)).ToRecord());
        journal.Write(isLast: false);
    }

    /// <summary>Notes that a table's rows are about to be copied to new storage, where its earlier changes can no longer be seen.</summary>
    public static void NoteRewrite(TransactionStore store, CatalogImage catalog, Table table)
    {
        if (ChooseMode(store, catalog, table, isLoad: false) != JournalMode.None)
            TableMarks.Write(store, table, TableMark.Journaled);
    }

    /// <summary>Records a logical message. It is written at once, so that its transaction counts as a writer.</summary>
    public static void AddMessage(TransactionStore store, CatalogImage catalog, string prefix, byte[] content, Timestamp position)
    {
        if (content.Length > Array.MaxLength / 2)
            throw new SqlException(SqlState.LimitExceeded, "a logical message must be smaller than 1 GiB");
        byte[] returned = new byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64BigEndian(returned, position.Value);
        TransactionJournal journal = Of(store, catalog);
        journal.State = journal.State with { Slot = journal.State.Slot ?? JournalKeys.FixedSlotOf(catalog) };
        journal.Order?.Abandon();
        journal.Add(new JournalRecord(JournalAction.Message, Encoding.UTF8.GetBytes(prefix), content) { OldKey = returned });
        journal.Write(isLast: false);
    }

    public void Add(JournalRecord record)
    {
        if (Order is not null && record.IsOfRow)
        {
            Order.Add(record);
            return;
        }

        if (State.PendingBytes > PendingBytesMax)
            Write(isLast: false);

        // The journal goes to a shard that the commit writes anyway. A stream does not watch the home of a table that is new there.
        State = State with
        {
            Pending = (State.Pending ?? [])
                .Push(record with { Catalog = State.Catalog is null ? JournalCatalog.Earlier : JournalCatalog.Own }),
            PendingBytes = State.PendingBytes + record.Bytes,
            Slot = State.Slot ?? (record.Action == JournalAction.Membership ? null
                : store.Schema is null ? NamespaceKey.SlotOf(record.Key) : JournalKeys.FixedSlotOf(catalog)),
        };
    }

    /// <summary>Writes the remaining records before the commit.</summary>
    /// <remarks>The single change of an autocommit statement needs none: the commit shows all of it, and counts as its time.</remarks>
    public void Complete()
    {
        if (State is { KeyCount: 0, Pending: { } pending } && store is { Schema: null, Session.Transaction.Status: TransactionStatus.Idle }
            && pending.Where(static each => each.IsOfRow).Take(2).ToArray() is [] or [{ OldKey: null }])
        {
            State = default;
        }

        Write(isLast: true);
    }

    private static TransactionJournal Of(TransactionStore store, CatalogImage catalog) => store.Journal ??= new(store, catalog);

    private static JournalMode WantedBy(CatalogImage catalog, Table table) => PublishingOf(catalog, table).Mode;

    private static Publishing PublishingOf(CatalogImage catalog, Table table) =>
        ((ConcurrentDictionary<long, Publishing>)catalog.GetDerived(
            s_modesKey, static (_, _) => new ConcurrentDictionary<long, Publishing>(), state: 0))
        .GetOrAdd(table.Id, static (_, of) => new(Find(of.Catalog, of.Table), JournaledMembership.Write(of.Catalog, of.Table)),
            (Catalog: catalog, Table: table));

    private static JournalMode Find(CatalogImage catalog, Table table) =>
        !catalog.Defined.Publications.Any(each => each.FindPublishedAs(catalog, table) is not null) ? JournalMode.None
        : catalog.LineOf(table).All(static each => each is { ReplicaIdentity: ReplicaIdentityKind.Default, PrimaryKey.IsHidden: false })
            && Publication.HasIdentity(table)
            && !table.Columns.Any(column => KeyEncoding.IsLossy(column.Type) && table.PrimaryKey.DependsOn(column))
            ? JournalMode.Keys : JournalMode.OldRows;

    private bool HasAllChangesOf(Table table) => _cleanStorages.Contains(table.StorageId)
        || (!Transaction.Writes.MayContain(RowSnapshot.RowsOf(table).Keys) && _cleanStorages.Add(table.StorageId));

    private JournalMode? FindMode(Table table) =>
        State.Modes is { } modes && modes.TryGetValue(table.Id, out JournalMode mode) ? mode : null;

    private void SetMode(Table table, JournalMode mode) => State = State with { Modes = (State.Modes ?? []).SetItem(table.Id, mode) };

    private void AddMembership(CatalogImage planned, Table table)
    {
        byte[] membership = PublishingOf(planned, table).Membership;
        if (State.Memberships is { } known && known.TryGetValue(table.Id, out byte[]? last) && last.AsSpan().SequenceEqual(membership))
            return;
        State = State with { Memberships = (State.Memberships ?? []).SetItem(table.Id, membership) };
        Add(new(JournalAction.Membership, JournalRecord.NoRow, New: null) { Old = membership });
    }

    /// <summary>Records the rows of a statement's catalog that the transaction's own DDL has changed since the last call.</summary>
    /// <remarks>The values are taken from the catalog, because the writes may have half of a DDL statement that is still running.</remarks>
    private void AddCatalog(CatalogImage planned)
    {
        SortedMap rows = planned.Contents.Rows;
        if (rows == State.Catalog || store.Uncommitted?.Writes is not { Count: > 0 } own)
            return;
        IEnumerable<byte[]> keys = State.Catalog is { } known
            ? CatalogDifference.OfKeys(known, rows).Where(key => own.TryGet(store.Place(key), out _))
            : own.ToArray().Select(each => store.Database.IsDefault ? each.Key : DatabaseTables.FindOwnKey(store.Database, each.Key))
                .OfType<byte[]>();
        State = State with { Catalog = rows, Slot = State.Slot ?? JournalKeys.FixedSlotOf(planned) };

        // Decoding needs no roles, and so no passwords.
        foreach (byte[] key in keys.Where(static each => !SecurityTables.Everything.Keys.Contains(each)))
            Add(new(JournalAction.Catalog, JournalRecord.NoRow, rows.TryGet(key, out byte[]? row) ? row : null) { Old = key });
    }

    private void Write(bool isLast)
    {
        if (State is not { Pending: { } pending, Slot: { } slot })
            return;

        // A row that the commit stores is not repeated, unless a stream would have to fetch it: from a large commit, or new storage.
        bool refersToRows = isLast && store.Schema is null && Transaction.Writes.Staged is null;
        ArrayBufferWriter<byte> bytes = new((int)Math.Min(State.PendingBytes, PendingBytesMax));
        foreach (JournalRecord record in pending.Reverse())
        {
            bool isStored = refersToRows && record.IsOfRow && !RowEncoding.HasLargeValues(record.New)
                && Transaction.Writes.TryGet(record.Key, out byte[]? stored)
                && (stored is null ? record.New is null : UniqueKeys.IsSame(stored, record.New));
            (isStored ? record with { New = null } : record).Write(bytes);
        }

        int number = State.KeyCount, keyBytesMax = Math.Min(KeyBytesMax, store.Client.Context.Limits.KeyBytesMax);
        for (ReadOnlySpan<byte> rest = bytes.WrittenSpan; !rest.IsEmpty; number++)
        {
            int room = Math.Min(keyBytesMax, number == 0 ? FirstKeyBytesMax : KeyBytesMax) - JournalKeys.OverheadBytes;
            int length = Math.Clamp(room, 1, rest.Length);
            Transaction.PutOwned(JournalKeys.Create(store.Database, Transaction.Id, number, rest[..length], slot), value: null);
            rest = rest[length..];
        }

        State = State with { Pending = null, PendingBytes = 0, KeyCount = number };
    }

    private readonly record struct Publishing(JournalMode Mode, byte[] Membership);

    /// <summary>The records that wait, the latest on top, and the number and the slot of the keys that are written.</summary>
    internal readonly record struct Progress(ImmutableStack<JournalRecord>? Pending, long PendingBytes, int KeyCount, Slot? Slot)
    {
        /// <summary>How each table is recorded, by its id.</summary>
        public ImmutableDictionary<long, JournalMode>? Modes { get; init; }

        /// <summary>The last <see cref="JournalAction.Membership"/> of each table, by its id.</summary>
        public ImmutableDictionary<long, byte[]>? Memberships { get; init; }

        /// <summary>The rows of the catalog that the records so far describe, or null if they have no DDL.</summary>
        public SortedMap? Catalog { get; init; }
    }
}
