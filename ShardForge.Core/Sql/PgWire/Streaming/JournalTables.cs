using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Storage;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>The published tables as they were at each record of a journal, which is read from its start (R175).</summary>
/// <remarks>
/// In <c>insert into t …; alter table t drop c; truncate t; insert into t …</c>, only the first row has the column, and the keys are in
/// different storages. No committed catalog has the storage between two truncates, so the transaction's own is rebuilt.
/// </remarks>
internal sealed class JournalTables(PublishedTables before, Predicate<Publication> isWanted)
{
    private readonly List<SortedMapEntry> _changed = [];
    private readonly Dictionary<long, PublishedTable?> _byStorage = [];
    private readonly Dictionary<long, PublishedRelation> _relations = [];
    private CatalogImage _own = before.Catalog;

    /// <summary>Takes a record of <see cref="JournalAction.Catalog"/>.</summary>
    public void Add(JournalRecord record) => _changed.Add(new SortedMapEntry(record.Old!, record.New));

    public CatalogImage CatalogOf(JournalRecord record)
    {
        if (record.Catalog != JournalCatalog.Own)
            return before.Catalog;
        if (_changed.Count > 0)
        {
            _own = CatalogBuilder.Apply(_own, _changed, _own.Database.IsDefault ? null : _own.Cluster);
            _changed.Clear();
            _byStorage.Clear();
            _relations.Clear();
        }

        return _own;
    }

    /// <summary>Returns the table whose row a record has changed, or null if it was not published then.</summary>
    public PublishedTable? Find(JournalRecord record)
    {
        CatalogImage catalog = CatalogOf(record);
        if (record.Catalog != JournalCatalog.Own)
            return before.Find(record.Key);
        long storage = PublishedTables.StorageOf(record.Key);
        return _byStorage.TryGetValue(storage, out PublishedTable? known) ? known
            : Publish(catalog.Tables.First(table => table.StorageId == storage));
    }

    /// <summary>Returns the tables with rows that a TRUNCATE has emptied, if their truncates were published then.</summary>
    public IEnumerable<PublishedTable> FindTruncated(JournalRecord record, JournaledTruncate truncate) => truncate.Tables
        .Select(CatalogOf(record).GetTable).Where(static table => !table.IsPartitioned)
        .Select(table => record.Catalog == JournalCatalog.Own ? Publish(table) : before.ById.GetValueOrDefault(table.Id))
        .OfType<PublishedTable>().Where(static table => table.Actions.HasFlag(PublishedActions.Truncate));

    private PublishedTable? Publish(Table table) =>
        _byStorage[table.StorageId] = PublishedTables.Publish(_own, _own.Defined.Publications.Where(isWanted.Invoke), table, _relations);
}
