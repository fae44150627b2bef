using System.Runtime.InteropServices;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>
/// Buffers the notices and warnings of the running statement. They are sent with its result or error, so that the notices of an attempt
/// that is retried can be discarded.
/// </summary>
internal sealed class SessionNotices(SessionSettings settings)
{
    // Once this many notices are buffered, they are delivered early.
    private const int WaitingMax = 1_000;

    private const int RememberedMax = 100_000;

    private List<ShardForgeNotice>? _waiting;

    // The hashes of the statement's delivered notices, and the number of the first.
    private List<int>? _delivered;
    private long _firstNumber;

    // How often earlier attempts have delivered each hash. The present one does not repeat those notices.
    private Dictionary<int, int>? _repeats;

    // The notices of functions, which the threads of a pushed-down scan may call for each row.
    private ShardForgeNotice[] _ofFunctions = [];

    public long AddedCount { get; private set; }

    /// <summary>The number of running changes that may restart. A routine's notices wait until there is none.</summary>
    public int HoldCount { get; set; }

    /// <summary>The callback that delivers notices, or null if the client does not want any.</summary>
    public Action<ShardForgeNotice>? Receiver { get; set; }

    /// <summary>Passes the delivered notices on to the client, or null if <see cref="Receiver"/> does that itself.</summary>
    public Func<CancellationToken, ValueTask>? Flush { get; set; }

    /// <summary>
    /// Buffers a notice, subject to <c>client_min_messages</c>. <paramref name="severity"/> is DEBUG, LOG, INFO, NOTICE or WARNING.
    /// </summary>
    public void Add(string severity, string sqlState, string message) => Add(new ShardForgeNotice(severity, sqlState, message));

    public void Add(ShardForgeNotice notice)
    {
        if (Receiver is null || (notice.Severity != "INFO" && RankOf(notice.Severity) < RankOf(settings.Get("client_min_messages"))))
            return;
        AddedCount++;
        if (_repeats?.GetValueOrDefault(HashOf(notice)) > 0)
        {
            Deliver();
            _repeats[HashOf(notice)]--;
            _delivered!.Add(HashOf(notice));
            return;
        }

        (_waiting ??= []).Add(notice);
        if (_waiting.Count == WaitingMax)
            Deliver();
    }

    /// <summary>Buffers a NOTICE, unless it is buffered already. Unlike the other members, this one may be called on any thread.</summary>
    public void AddOnce(string sqlState, string message)
    {
        ShardForgeNotice[] known = _ofFunctions;
        if (known.Length < WaitingMax && !Array.Exists(known, each => each.Message == message)
            && RankOf("NOTICE") >= RankOf(settings.Get("client_min_messages")))
            Interlocked.CompareExchange(ref _ofFunctions, [.. known, new ShardForgeNotice("NOTICE", sqlState, message)], known);
    }

    public void Discard() => (AddedCount, _waiting, _ofFunctions) = (AddedCount - (_waiting?.Count ?? 0), null, []);

    /// <summary>Discards the undelivered notices that were added since <see cref="AddedCount"/> had a value.</summary>
    public void DiscardSince(long mark)
    {
        int count = (int)Math.Clamp(AddedCount - mark, 0, _waiting?.Count ?? 0);
        _waiting?.RemoveRange(_waiting.Count - count, count);
        AddedCount = mark;
        while (_delivered?.Count > Math.Max(mark - _firstNumber, 0))
        {
            CollectionsMarshal.GetValueRefOrAddDefault(_repeats ??= [], _delivered[^1], out _)++;
            _delivered.RemoveAt(_delivered.Count - 1);
        }
    }

    public void EndStatement()
    {
        Deliver();
        (_delivered, _repeats, _firstNumber) = (null, null, AddedCount);
    }

    public void Deliver()
    {
        if (_waiting is not null && (_delivered ??= []).Count < RememberedMax)
            _delivered.AddRange(_waiting.Select(HashOf));
        List<ShardForgeNotice>? waiting = _ofFunctions.Length == 0 ? _waiting : [.. _waiting ?? [], .. _ofFunctions];
        (_waiting, _ofFunctions) = (null, []);
        if (Receiver is not null)
            waiting?.ForEach(Receiver);
    }

    /// <summary>Sends the notices so far in the middle of a statement, so that a client can follow a long job.</summary>
    public ValueTask SendAsync(CancellationToken cancellationToken)
    {
        Deliver();
        return Flush?.Invoke(cancellationToken) ?? default;
    }

    private static int HashOf(ShardForgeNotice notice) => HashCode.Combine(notice.Severity, notice.Message, notice.Detail, notice.Hint);

    private static int RankOf(string severity) => severity.ToUpperInvariant() switch
    {
        "ERROR" => 4,
        "WARNING" => 3,
        "NOTICE" or "INFO" => 2,
        "LOG" => 1,
        _ => 0,
    };
}
