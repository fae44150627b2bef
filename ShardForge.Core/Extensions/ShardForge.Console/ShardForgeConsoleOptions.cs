using Microsoft.AspNetCore.Http;

namespace ShardForge.WebConsole;

/// <summary>What the users of the web console may see and do. By default they can change nothing, and see no keys or rows.</summary>
public sealed record ShardForgeConsoleOptions
{
    /// <summary>
    /// Whether users may change the cluster: drain and remove nodes, move leaders, split shards, end sessions, start backups and change
    /// settings. Each action shows its effect first, and is recorded with the user's name. Default false.
    /// </summary>
    public bool AllowActions { get; init; }

    /// <summary>
    /// Whether users may see data: keys with their values, the texts of running statements, and the SQL editor if there is a
    /// <see cref="SqlRole"/>. The editor writes only if <see cref="AllowActions"/> is set too. Default false.
    /// </summary>
    public bool ShowData { get; init; }

    /// <summary>
    /// Returns the SQL role whose privileges the editor has for a request, or null if that user gets no editor. With null, the default,
    /// nobody gets one.
    /// </summary>
    public Func<HttpContext, string?>? SqlRole { get; init; }
}
