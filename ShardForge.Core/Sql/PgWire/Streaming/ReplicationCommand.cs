using System.Text.RegularExpressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>A command of the streaming replication protocol, which has a grammar of its own beside SQL.</summary>
/// <remarks><code>
/// IDENTIFY_SYSTEM
/// CREATE_REPLICATION_SLOT slot [TEMPORARY] LOGICAL plugin [(option [value], …) | EXPORT_SNAPSHOT | NOEXPORT_SNAPSHOT | USE_SNAPSHOT …]
/// DROP_REPLICATION_SLOT slot [WAIT]
/// START_REPLICATION SLOT slot LOGICAL lsn [(option [value], …)]
/// </code></remarks>
internal sealed partial record ReplicationCommand(string Tag)
{
    public const string Identify = "IDENTIFY_SYSTEM", Create = "CREATE_REPLICATION_SLOT", Drop = "DROP_REPLICATION_SLOT",
        Start = "START_REPLICATION";

    private const int LengthMax = 64 * 1024;

    public string Slot { get; private init; } = "";

    public string Plugin { get; private init; } = "";

    public bool IsTemporary { get; private init; }

    public bool Waits { get; private init; }

    public Timestamp Position { get; private init; }

    public IReadOnlyList<OptionItem> Options { get; private init; } = [];

    /// <returns>Null if the text is SQL.</returns>
    public static ReplicationCommand? Parse(string text)
    {
        string tag = Word().Match(text).Value.ToUpperInvariant();
        if (tag is "BASE_BACKUP" or "TIMELINE_HISTORY" or "READ_REPLICATION_SLOT" or "UPLOAD_MANIFEST")
            throw Physical();
        if (tag == "ALTER_REPLICATION_SLOT")
            throw SqlException.NotSupported(tag);
        if (tag is not (Identify or Create or Drop or Start))
            return null;
        if (text.Length > LengthMax)
            throw new SqlException(SqlState.LimitExceeded, $"a replication command has at most {LengthMax} characters");
        Words words = new(new(Word().Matches(text).Skip(1).Select(static match => match.Value)));
        ReplicationCommand command = tag switch
        {
            Create => ParseCreate(words),
            Drop => new(tag) { Slot = words.Name(), Waits = words.Accept("WAIT") },
            Start => ParseStart(words),
            _ => new(tag),
        };
        words.Accept(";");
        return words.Next is null ? command : throw words.Unexpected();
    }

    public static SqlException Physical() => new(SqlState.FeatureNotSupported, "physical replication is not supported")
    {
        Hint = "Use logical replication, with replication=database in the connection string.",
    };

    private static ReplicationCommand ParseCreate(Words words)
    {
        ReplicationCommand command = new(Create) { Slot = words.Name(), IsTemporary = words.Accept("TEMPORARY") };
        if (!words.Accept("LOGICAL"))
            throw words.Accept("PHYSICAL") ? Physical() : words.Unexpected();
        string plugin = words.Name();
        List<OptionItem> options = ParseOptions(words);
        for (bool isListed = options.Count > 0; !isListed && words.Next is not (null or ";");)
        {
            options.Add(words.Accept("TWO_PHASE") ? new(0, "two_phase", null)
                : new(0, "snapshot", words.Accept("EXPORT_SNAPSHOT") ? "export"
                : words.Accept("NOEXPORT_SNAPSHOT") ? "nothing" : words.Accept("USE_SNAPSHOT") ? "use" : throw words.Unexpected()));
        }

        return command with { Plugin = plugin, Options = Distinct(options) };
    }

    private static ReplicationCommand ParseStart(Words words)
    {
        string slot = words.Accept("SLOT") ? words.Name() : throw Physical();
        Timestamp position = !words.Accept("LOGICAL") ? throw Physical()
            : new((ulong)SqlTypes.Lsn.Format.Parse(words.Name(), EvaluationContext.Default).Integer);
        return new(Start) { Slot = slot, Position = position, Options = Distinct(ParseOptions(words)) };
    }

    private static List<OptionItem> ParseOptions(Words words)
    {
        List<OptionItem> options = [];
        if (!words.Accept("("))
            return options;
        do
            options.Add(new OptionItem(0, words.Name(), words.Next is "," or ")" ? null : words.Value()));
        while (words.Accept(","));
        return words.Accept(")") ? options : throw words.Unexpected();
    }

    private static List<OptionItem> Distinct(List<OptionItem> options) =>
        options.DistinctBy(static each => each.Name).Count() == options.Count
        ? options : throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options");

    [GeneratedRegex("""(?:"[^"]*")+|(?:'[^']*')+|[^\s"'(),;]+|\S""")]
    private static partial Regex Word();

    private sealed class Words(Queue<string> rest)
    {
        public string? Next => rest.TryPeek(out string? word) ? word : null;

        public bool Accept(string word) => word.Equals(Next, StringComparison.OrdinalIgnoreCase) && rest.TryDequeue(out _);

        public string Name() => Next switch
        {
            ['"', _, .., '"'] => Unquote(),
            null or ['"' or '\'' or '(' or ')' or ',' or ';', ..] => throw Unexpected(),
            _ => Identifiers.Fold(rest.Dequeue()),
        };

        public string Value() => Next is ['\'', .., '\''] ? Unquote() : Name();

        public SqlException Unexpected() =>
            new(SqlState.SyntaxError, Next is null ? "syntax error at end of input" : $"syntax error at or near \"{Next}\"");

        private string Unquote()
        {
            string word = rest.Dequeue(), quote = word[..1];
            return word[1..^1].Replace(quote + quote, quote, StringComparison.Ordinal);
        }
    }
}
