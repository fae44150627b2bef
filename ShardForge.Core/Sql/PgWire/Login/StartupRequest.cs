using System.Text;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.PgWire.Streaming;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Login;

/// <summary>A client's StartupMessage: the user, the database and the initial settings.</summary>
internal sealed class StartupRequest
{
    private const string ExtensionPrefix = "_pq_.";

    public string User { get; private set; } = "";

    public string Database { get; set; } = "";

    /// <summary>Whether the connection takes the commands of logical replication beside SQL.</summary>
    public bool IsForReplication { get; private set; }

    /// <summary>The settings in the order in which they apply. A later value overrides an earlier one.</summary>
    public List<(string Name, string Value)> Settings { get; } = [];

    /// <summary>The protocol extensions (<c>_pq_.*</c>) that the client requested and the server does not support.</summary>
    public List<string> UnknownExtensions { get; } = [];

    public static StartupRequest Read(ReadOnlyMemory<byte> bytes)
    {
        MessageBody body = new(bytes);
        StartupRequest request = new();
        string? options = null;
        while (body.ReadText() is { Length: > 0 } name)
        {
            string value = body.ReadText();
            switch (name)
            {
                case "user":
                    request.User = value;
                    break;
                case "database":
                    request.Database = value;
                    break;
                case "options":
                    options = value;
                    break;
                case "replication" when value is "false" or "off" or "no" or "0":
                    break;
                case "replication":
                    request.IsForReplication = value == "database" ? true : throw ReplicationCommand.Physical();
                    break;
                case var _ when name.StartsWith(ExtensionPrefix, StringComparison.Ordinal):
                    request.UnknownExtensions.Add(name);
                    break;
                default:
                    request.Settings.Add((name, value));
                    break;
            }
        }

        body.CheckEnd();
        if (request.User.Length == 0)
            throw new SqlException(SqlState.InvalidAuthorization, "no PostgreSQL user name specified in startup packet");
        if (request.Database.Length == 0)
            request.Database = request.User;
        if (options is not null)
            request.Settings.InsertRange(0, ReadOptions(options));
        return request;
    }

    /// <summary>
    /// Parses the <c>options</c> parameter, which has <c>-c name=value</c> and <c>--name=value</c> as on PostgreSQL's command line.
    /// </summary>
    private static IEnumerable<(string Name, string Value)> ReadOptions(string options)
    {
        List<string> words = Split(options);
        for (int i = 0; i < words.Count; i++)
        {
            string word = words[i];
            string setting = word == "-c" && i + 1 < words.Count ? words[++i]
                : word.StartsWith("--", StringComparison.Ordinal) || word.StartsWith("-c", StringComparison.Ordinal) ? word[2..] : "";
            int equals = setting.IndexOf('=', StringComparison.Ordinal);
            if (equals <= 0)
                throw new SqlException(SqlState.SyntaxError, $"invalid command-line argument for server process: {word}");
            yield return (setting[..equals].Replace('-', '_'), setting[(equals + 1)..]);
        }
    }

    /// <summary>Splits a text at white space, unless a backslash escapes it.</summary>
    private static List<string> Split(string text)
    {
        List<string> words = [];
        StringBuilder word = new();
        for (int i = 0; i < text.Length; i++)
        {
            if (!char.IsWhiteSpace(text[i]))
                word.Append(text[i] == '\\' && i + 1 < text.Length ? text[++i] : text[i]);
            else if (word.Length > 0)
                words.Add(Take(word));
        }

        if (word.Length > 0)
            words.Add(Take(word));
        return words;
    }

    private static string Take(StringBuilder word)
    {
        string taken = word.ToString();
        word.Clear();
        return taken;
    }
}
