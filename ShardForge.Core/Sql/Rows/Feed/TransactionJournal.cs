using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>Records a transaction's changes of published tables and its logical messages, in their order (R175).</summary>
/// <remarks>
/// A commit stores only the last version of each row. After <c>insert into outbox …; delete from outbox</c> that is a tombstone, and the
/// event is in the journal alone. Records wait in memory until they are many or the transaction commits, and then become writes.
/// </remarks>
internal sealed class TransactionJournal(TransactionStore store, CatalogImage catalog)
{
    // The first key of a commit may become its primary, which every lock repeats.
    private const int PendingBytesMax = 256 * 1024, FirstKeyBytesMax = 256, KeyBytesMax = 4_096;

    private static readonly object s_modesKey = new();

    private readonly Dictionary<long, JournalMode> _modesByStorage = [];

    /// <summary>All that a rollback to a savepoint has to restore.</summary>
    public Progress State { get; set; }

    private ClientTransaction Transaction => store.Transaction;

    /// <summary>Decides how a transaction records the changes that it is about to make to a table.</summary>
    /// <param name="store">The transaction.</param>
    /// <param name="catalog">The statement's catalog.</param>
    /// <param name="table">The table.</param>
    /// <param name="isLoad">Whether the rows may bypass the write buffer, where a later call would look for them.</param>
    public static JournalMode ModeOf(TransactionStore store, CatalogImage? catalog, Table table, bool isLoad = false)
    {
        JournalMode wanted = catalog?.Defined.Publications is { Count: > 0 } ? WantedBy(catalog, table) : JournalMode.None;
        if (wanted == JournalMode.None && store.Journal is null && !isLoad)
            return JournalMode.None;

        // A journal has all changes of a table or none, also if the table is published or withdrawn during the transaction.
        Dictionary<long, JournalMode> modes = Of(store, catalog ?? CatalogImage.Empty)._modesByStorage;
        return modes[table.StorageId] = modes.TryGetValue(table.StorageId, out JournalMode known)
            ? known == JournalMode.None || known > wanted ? known : wanted
            : wanted == JournalMode.None || store.Transaction.Writes.MayContain(RowSnapshot.RowsOf(table).Keys) ? JournalMode.None : wanted;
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
        journal.Add(new JournalRecord(JournalAction.Message, Encoding.UTF8.GetBytes(prefix), content) { OldKey = returned });
        journal.Write(isLast: false);
    }

    public void Add(JournalRecord record)
    {
        if (State.PendingBytes > PendingBytesMax)
            Write(isLast: false);

        // The journal goes to a shard that the commit writes anyway. A stream does not watch the home of a table that is new there.
        State = State with
        {
            Pending = (State.Pending ?? []).Push(record),
            PendingBytes = State.PendingBytes + record.Bytes,
            Slot = State.Slot ?? (store.Schema is null ? NamespaceKey.SlotOf(record.Key) : JournalKeys.FixedSlotOf(catalog)),
        };
    }

    /// <summary>Writes the remaining records before the commit. A single change needs none, because the commit shows all of it.</summary>
    public void Complete()
    {
        if (State is { KeyCount: 0, Pending: { } only } && only.Pop().IsEmpty && only.Peek().OldKey is null && store.Schema is null)
            State = default;
        Write(isLast: true);
    }

    private static TransactionJournal Of(TransactionStore store, CatalogImage catalog) => store.Journal ??= new(store, catalog);

    private static JournalMode WantedBy(CatalogImage catalog, Table table) =>
        ((ConcurrentDictionary<long, JournalMode>)catalog.GetDerived(
            s_modesKey, static (_, _) => new ConcurrentDictionary<long, JournalMode>(), state: 0))
        .GetOrAdd(table.Id, static (_, of) => Find(of.Catalog, of.Table), (Catalog: catalog, Table: table));

    private static JournalMode Find(CatalogImage catalog, Table table) =>
        !catalog.Defined.Publications.Any(each => each.FindPublishedAs(catalog, table) is not null) ? JournalMode.None
        : catalog.LineOf(table).All(static each => each is { ReplicaIdentity: ReplicaIdentityKind.Default, PrimaryKey.IsHidden: false })
            && Publication.HasIdentity(table)
            && !table.Columns.Any(column => KeyEncoding.IsLossy(column.Type) && table.PrimaryKey.DependsOn(column))
            ? JournalMode.Keys : JournalMode.OldRows;

    private void Write(bool isLast)
    {
        if (State is not { Pending: { } pending, Slot: { } slot })
            return;

        // A row that the commit stores is not repeated, unless a stream would have to fetch it: from a large commit, or new storage.
        bool refersToRows = isLast && store.Schema is null && Transaction.Writes.Staged is null;
        ArrayBufferWriter<byte> bytes = new((int)Math.Min(State.PendingBytes, PendingBytesMax));
        foreach (JournalRecord record in pending.Reverse())
        {
            bool isStored = refersToRows && !RowEncoding.HasLargeValues(record.New)
                && Transaction.Writes.TryGet(record.Key, out byte[]? stored) && stored == record.New;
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

        State = new Progress(Pending: null, PendingBytes: 0, number, slot);
    }

    /// <summary>The records that wait, the latest on top, and the number and the slot of the keys that are written.</summary>
    internal readonly record struct Progress(ImmutableStack<JournalRecord>? Pending, long PendingBytes, int KeyCount, Slot? Slot);
}
