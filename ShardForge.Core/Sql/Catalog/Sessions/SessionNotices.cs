namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>
/// Buffers the notices and warnings of the running statement. They are sent with its result or error, so that the notices of an attempt
/// that is retried can be discarded.
/// </summary>
internal sealed class SessionNotices(SessionSettings settings)
{
    // Once this many notices are buffered, they are delivered early.
    private const int WaitingMax = 1_000;

    private List<ShardForgeNotice>? _waiting;

    /// <summary>The callback that delivers notices, or null if the client does not want any.</summary>
    public Action<ShardForgeNotice>? Receiver { get; set; }

    /// <summary>
    /// Buffers a notice, subject to <c>client_min_messages</c>. <paramref name="severity"/> is DEBUG, LOG, INFO, NOTICE or WARNING.
    /// </summary>
    public void Add(string severity, string sqlState, string message) => Add(new ShardForgeNotice(severity, sqlState, message));

    public void Add(ShardForgeNotice notice)
    {
        if (Receiver is null || (notice.Severity != "INFO" && RankOf(notice.Severity) < RankOf(settings.Get("client_min_messages"))))
            return;
        (_waiting ??= []).Add(notice);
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
