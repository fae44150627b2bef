namespace ShardForge.Sql.Session;

/// <summary>The notices and warnings of the statement that runs. They reach the client when the statement has its result or error, so
/// those of an attempt that is repeated can be dropped.</summary>
internal sealed class SessionNotices(SessionSettings settings)
{
    /// <summary>The SQLSTATE of a notice that is about no condition.</summary>
    public const string Success = "00000";

    // With this many waiting, they are handed over early.
    private const int WaitingMax = 1_000;

    private List<ShardForgeNotice>? _waiting;

    /// <summary>Null: the client does not want any.</summary>
    public Action<ShardForgeNotice>? Receiver { get; set; }

    /// <summary><paramref name="severity"/>: DEBUG, LOG, INFO, NOTICE or WARNING.</summary>
    public void Add(string severity, string sqlState, string message)
    {
        if (Receiver is null || (severity != "INFO" && RankOf(severity) < RankOf(settings.Get("client_min_messages"))))
            return;
        (_waiting ??= []).Add(new ShardForgeNotice(severity, sqlState, message));
        if (_waiting.Count == WaitingMax)
            Deliver();
    }

    public void Discard() => _waiting = null;

    public void Deliver()
    {
        List<ShardForgeNotice>? waiting = _waiting;
        _waiting = null;
        if (Receiver is not null)
            waiting?.ForEach(Receiver);
    }

    private static int RankOf(string severity) => severity.ToUpperInvariant() switch
    {
        "ERROR" => 4,
        "WARNING" => 3,
        "NOTICE" or "INFO" => 2,
        "LOG" => 1,
        _ => 0,
    };
}
