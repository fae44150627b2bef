using System.Net;

namespace ShardForge.Common;

/// <summary>Decides which refusals of one period get a line of their own, and counts the others. Not thread-safe.</summary>
/// <remarks>
/// Refusals are counted by their source: the kind, the client's host and the login. So a flood hides neither another host nor another
/// role. A host that tries many names, and then a flood from many hosts, fall into a wider source, which bounds memory and lines.
/// </remarks>
internal sealed class RefusalCounts
{
    /// <summary>Stands for all hosts or all logins of a wider source.</summary>
    public const string Any = "*";

    private const int LinesPerSource = 10, LoginsPerHost = 32, SourceLimit = 256;

    private readonly Dictionary<(string Action, string Host, string Login), long> _counts = [];
    private readonly Dictionary<(string Action, string Host), int> _logins = [];

    /// <summary>The sources that have had more refusals than lines, with the number of those that got none.</summary>
    public IEnumerable<(string Action, AuditActor Source, long Count)> Unlogged => _counts.Where(static each => each.Value > LinesPerSource)
        .Select(static each => (each.Key.Action, new AuditActor(each.Key.Host) { Login = each.Key.Login }, each.Value - LinesPerSource));

    /// <returns>Whether the refusal is to be logged.</returns>
    public bool Add(string action, AuditActor actor)
    {
        string host = IPEndPoint.TryParse(actor.Client, out IPEndPoint? address) ? address.Address.ToString() : actor.Client;
        (string, string, string) source = (action, host, actor.Login);
        if (!_counts.ContainsKey(source))
        {
            int logins = _logins.GetValueOrDefault((action, host));
            if (logins < LoginsPerHost && _counts.Count < SourceLimit)
                _logins[(action, host)] = logins + 1;
            else
                source = (action, logins > 0 ? host : Any, Any);
        }

        return (_counts[source] = _counts.GetValueOrDefault(source) + 1) <= LinesPerSource;
    }
}
