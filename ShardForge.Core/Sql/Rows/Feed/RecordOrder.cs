namespace ShardForge.Sql.Rows.Feed;

/// <summary>Holds back the records of a batch that is written in groups, and gives them to the journal in the order of its rows.</summary>
/// <remarks>
/// Say that rows 0 and 2 of an insert belong to one partition, and row 1 to another. Each partition locks and writes its rows at once, so
/// their records are made as 0, 2, 1. The caller must know that no row takes a value of a secondary unique index which a later row gives
/// up. If it takes such a primary key, the records stay in the order in which they were made.
/// </remarks>
internal sealed class RecordOrder : IDisposable
{
    private readonly TransactionJournal _journal;
    private readonly RecordOrder? _outer;
    private readonly List<(long Position, JournalRecord Record)> _held = [];
    private int _placedCount;

    public RecordOrder(TransactionJournal journal)
    {
        (_journal, _outer) = (journal, journal.Order);
        journal.Order = this;
    }

    public void Add(JournalRecord record) => _held.Add((long.MaxValue, record));

    /// <summary>Gives the records since the last call the positions of their rows. An unpublished table has made none.</summary>
    public void Place<T>(List<T> rows, Func<T, long> positionOf)
    {
        if (_held.Count != _placedCount && _held.Count != _placedCount + rows.Count)
            Abandon();
        for (int i = 0; _placedCount + i < _held.Count; i++)
            _held[_placedCount + i] = (positionOf(rows[i]), _held[_placedCount + i].Record);
        _placedCount = _held.Count;
    }

    /// <summary>Passes the records on. They are dropped if the batch fails before this call.</summary>
    public void Release()
    {
        Dispose();
        foreach ((_, JournalRecord record) in HasDependentRows() ? _held.AsEnumerable() : _held.OrderBy(static each => each.Position))
            _journal.Add(record);
    }

    /// <summary>Passes the records on as they were made, because a function does more than write the batch's rows.</summary>
    public void Abandon()
    {
        _outer?.Abandon();
        _journal.Order = null;
        _held.ForEach(each => _journal.Add(each.Record));
        _held.Clear();
        _placedCount = 0;
    }

    public void Dispose()
    {
        if (_journal.Order == this)
            _journal.Order = _outer;
    }

    private bool HasDependentRows()
    {
        if (_held.TrueForAll(static each => each.Record.Action == JournalAction.Insert))
            return false;
        Dictionary<byte[], long> positions = new(ByteOrder.Instance);
        foreach ((long position, JournalRecord record) in _held)
        {
            if (positions.GetValueOrDefault(record.Key) > position || positions.GetValueOrDefault(record.OldKey ?? record.Key) > position)
                return true;
            positions[record.Key] = positions[record.OldKey ?? record.Key] = position;
        }

        return false;
    }
}
