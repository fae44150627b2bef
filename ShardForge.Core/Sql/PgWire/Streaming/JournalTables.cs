using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Storage;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>The published tables as they were at each record of a journal, which is read from its start (R175).</summary>
/// <remarks>
/// In <c>insert into t …; alter table t drop c; truncate t; insert into t …</c>, only the first row has the column, and the keys are in
/// different storages. No committed catalog has the storage between two truncates, so the transaction's own is rebuilt.
/// <para>A change is sent if it was published when it was made. It is also sent if another session has published it before the commit,
/// because a new slot does not wait for open transactions, and so the copy that its subscriber has taken lacks that change.</para>
/// </remarks>
internal sealed class JournalTables(PublishedTables before, Predicate<string> isWanted)
{
    private readonly List<SortedMapEntry> _changed = [];
    private readonly Dictionary<long, List<JournaledMembership>> _memberships = [];
    private readonly Dictionary<long, PublishedTable?> _byStorage = [];
    private readonly Dictionary<long, PublishedRelation> _relations = [];
    private CatalogImage _own = before.Catalog, _current = before.Catalog;

    /// <summary>Takes a record of <see cref="JournalAction.Catalog"/>.</summary>
    public void Add(JournalRecord record) => _changed.Add(new SortedMapEntry(record.Old!, record.New));

    /// <summary>Takes a record of <see cref="JournalAction.Membership"/>.</summary>
    public void AddMembership(JournalRecord record)
    {
        (long table, List<JournaledMembership> memberships) = JournaledMembership.Read(record);
        _memberships[table] = memberships.FindAll(each => isWanted(each.Publication));
        _byStorage.Clear();
    }

    public CatalogImage CatalogOf(JournalRecord record)
    {
        if (record.Catalog == JournalCatalog.Own && _changed.Count > 0)
        {
            _own = CatalogBuilder.Apply(_own, _changed, _own.Database.IsDefault ? null : _own.Cluster);
            _changed.Clear();
        }

        CatalogImage catalog = record.Catalog == JournalCatalog.Own ? _own : before.Catalog;
        if (catalog != _current)
        {
            _byStorage.Clear();
            _relations.Clear();
        }

        return _current = catalog;
    }

    /// <summary>Returns the table whose row a record has changed, or null if that change is not published.</summary>
    public PublishedTable? Find(JournalRecord record)
    {
        CatalogImage catalog = CatalogOf(record);
        long storage = PublishedTables.StorageOf(record.Key);
        if (_byStorage.TryGetValue(storage, out PublishedTable? known))
            return known;
        Table? table = catalog != before.Catalog ? catalog.Tables.First(each => each.StorageId == storage)
            : before.Find(record.Key)?.Table
                ?? _memberships.Keys.Select(catalog.FindTable).FirstOrDefault(each => each?.StorageId == storage);
        return _byStorage[storage] = table is null ? null : Publish(table);
    }

    /// <summary>Returns the tables with rows that a TRUNCATE has emptied, if their truncates are published.</summary>
    public IEnumerable<PublishedTable> FindTruncated(JournalRecord record, JournaledTruncate truncate) => truncate.Tables
        .Select(CatalogOf(record).GetTable).Where(static table => !table.IsPartitioned).Select(Publish)
        .OfType<PublishedTable>().Where(static table => table.Actions.HasFlag(PublishedActions.Truncate));

    private PublishedTable? Publish(Table table)
    {
        PublishedTable? atCommit = _current == before.Catalog ? before.ById.GetValueOrDefault(table.Id)
            : PublishedTables.Publish(_current, _current.Defined.Publications.Where(each => isWanted(each.Name)), table, _relations);
        if (_memberships.GetValueOrDefault(table.Id) is not [_, ..] memberships)
            return atCommit;
        PublishedActions actions =
            memberships.Aggregate(atCommit?.Actions ?? PublishedActions.None, static (all, each) => all | each.Actions);
        Table sentAs = _current.LineOf(table).LastOrDefault(each => memberships.Exists(its => its.SentAs == each.Id)) ?? table;
        if (atCommit?.Relation.Table.Id == sentAs.Id)
            return atCommit.Actions == actions ? atCommit : new PublishedTable(table, atCommit.Relation, actions);
        if (!_relations.TryGetValue(sentAs.Id, out PublishedRelation? relation))
            _relations.Add(sentAs.Id, relation = new PublishedRelation(sentAs, sentAs.ReplicaIdentity));
        return new PublishedTable(table, relation, actions);
    }
}
