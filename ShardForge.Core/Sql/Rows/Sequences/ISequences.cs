using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>A session's access to sequences. Values that were used are never rolled back.</summary>
internal interface ISequences
{
    bool IsInBatch { get; }

    /// <summary>Announces calls of the sequence with that OID, until <see cref="EndBatch"/>. See <c>SequenceBatch</c>.</summary>
    void Expect(uint sequence, long calls);

    void EndBatch();

    /// <summary>Returns how often the session has called the sequence with that OID.</summary>
    long CountCalls(uint sequence);

    /// <summary>Undoes a number of last calls for each sequence, whose results nothing has seen, and gives unused numbers back.</summary>
    Task GiveBackAsync(IEnumerable<KeyValuePair<uint, long>> calls);

    ValueTask<long> NextAsync(Sequence sequence, CancellationToken cancellationToken);

    /// <summary>
    /// Returns the session's last value from a sequence (<c>currval</c>), or from any sequence if the argument is null (<c>lastval</c>).
    /// </summary>
    long GetCurrent(Sequence? sequence);
}
