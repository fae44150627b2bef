namespace ShardForge.Testing;

/// <summary>
/// Records list-append transactions and their outcomes, and checks them for isolation anomalies. It works with any test framework.
/// </summary>
/// <remarks>
/// Every write appends an element that is used once. A list that is read then reveals its version order, and so the write-write, write-read
/// and read-write dependencies. The check looks for cycles in that graph, as Elle does (Kingsbury and Alvaro, 2020); real time counts, so a
/// stale read is a violation too.
/// <code>
/// History history = new();
/// HistoryTransaction recorded = history.Begin();
/// recorded.Read("k", list); recorded.Append("k", element);       // what the transaction did, as it does it
/// recorded.Committed();                                          // or Aborted(), or Unknown() where the outcome is not known
/// ...
/// history.AssertSnapshotIsolated();
/// </code>
/// End with a transaction that reads every key: only what is read is checked. <see cref="Begin"/> is thread-safe; use each transaction from
/// one thread at a time.
/// </remarks>
public sealed class History
{
    private readonly Lock _gate = new();
    private readonly List<HistoryTransaction> _transactions = [];
    private long _clock;

    /// <summary>The number of transactions begun so far.</summary>
    public int Count
    {
        get
        {
            lock (_gate)
                return _transactions.Count;
        }
    }

    /// <summary>Records the begin of a transaction: call it before its snapshot is taken.</summary>
    public HistoryTransaction Begin()
    {
        lock (_gate)
        {
            HistoryTransaction transaction = new(this, _transactions.Count + 1, Now());
            _transactions.Add(transaction);
            return transaction;
        }
    }

    /// <summary>
    /// Describes an anomaly that the isolation level forbids, taking real-time order into account, or returns null if there is none.
    /// </summary>
    /// <param name="isolation">The level that every transaction was promised.</param>
    public string? FindViolation(IsolationLevel isolation)
    {
        HistoryTransaction[] transactions;
        lock (_gate)
            transactions = [.. _transactions];
        return new ListAppendCheck(transactions, isolation).Run();
    }

    /// <summary>Throws where the history is not possible under strict snapshot isolation.</summary>
    /// <exception cref="HistoryException">The message names the anomaly and the transactions.</exception>
    public void AssertSnapshotIsolated() => Assert(IsolationLevel.Snapshot);

    /// <summary>Throws where the history is not strictly serializable.</summary>
    /// <exception cref="HistoryException">The message names the anomaly and the transactions.</exception>
    public void AssertSerializable() => Assert(IsolationLevel.Serializable);

    internal long Now() => Interlocked.Increment(ref _clock);

    private void Assert(IsolationLevel isolation)
    {
        if (FindViolation(isolation) is { } violation)
            throw new HistoryException(violation);
    }
}

/// <summary>One transaction of a <see cref="History"/>. Not thread-safe.</summary>
public sealed class HistoryTransaction
{
    private readonly History _history;
    private readonly List<(string Key, string Element)> _appends = [];
    private readonly List<(string Key, IReadOnlyList<string> List)> _reads = [];

    internal HistoryTransaction(History history, int number, long begin)
    {
        _history = history;
        Number = number;
        BeginAt = begin;
    }

    internal enum End : byte
    {
        Open,
        Committed,
        Aborted,
        Unknown,
    }

    /// <summary>The transaction's number in begin order, as shown in messages.</summary>
    public int Number { get; }

    internal long BeginAt { get; }

    internal long EndAt { get; private set; } = long.MaxValue;

    internal End Outcome { get; private set; }

    internal IReadOnlyList<(string Key, string Element)> Appends => _appends;

    /// <summary>The lists that were read, without the transaction's own appends.</summary>
    internal IReadOnlyList<(string Key, IReadOnlyList<string> List)> Reads => _reads;

    /// <summary>Records that the transaction appended an element to a list.</summary>
    /// <param name="key">The list.</param>
    /// <param name="element">The element, which must be unique in the whole history.</param>
    public void Append(string key, string element) => _appends.Add((key, element));

    /// <summary>Records that the transaction read a list. An absent key is an empty list.</summary>
    /// <param name="key">The list.</param>
    /// <param name="list">The elements, including the transaction's own appends.</param>
    public void Read(string key, IReadOnlyList<string> list)
    {
        ArgumentNullException.ThrowIfNull(list);
        List<string> others = [.. list];
        for (int i = _appends.Count - 1; i >= 0; i--)
        {
            if (_appends[i].Key == key && others.Count > 0 && others[^1] == _appends[i].Element)
                others.RemoveAt(others.Count - 1);
        }

        _reads.Add((key, others));
    }

    /// <summary>Records a commit. Call this after the commit was acknowledged.</summary>
    public void Committed() => Finish(End.Committed);

    /// <summary>Records that the transaction was told that nothing was written.</summary>
    public void Aborted() => Finish(End.Aborted);

    /// <summary>Records that the transaction's outcome is unknown.</summary>
    public void Unknown() => Finish(End.Unknown);

    /// <inheritdoc/>
    public override string ToString()
    {
        IEnumerable<string> reads = _reads.Select(static read => $"{read.Key}=[{string.Join(' ', read.List.TakeLast(3))}]({read.List.Count})");
        IEnumerable<string> appends = _appends.Select(static append => $"{append.Key}+{append.Element}");
        return $"T{Number} ({Outcome}; reads {string.Join(", ", reads)}; appends {string.Join(", ", appends)})";
    }

    private void Finish(End outcome)
    {
        if (Outcome != End.Open)
            throw new InvalidOperationException($"Transaction {Number} of the history has ended already ({Outcome}).");
        // A transaction with an unknown outcome may take effect at any later time.
        EndAt = outcome == End.Unknown ? long.MaxValue : _history.Now();
        Outcome = outcome;
    }
}

/// <summary>A history violates the consistency or isolation guarantee that it was checked for.</summary>
public sealed class HistoryException : Exception
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The anomaly and the operations that show it.</param>
    public HistoryException(string message) : base(message) { }
}
