using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Monitoring;

/// <summary>What monitoring derives from a statement's text. It is cached with the parsed text, and computed on demand.</summary>
/// <remarks>Thread-safe: two threads may compute the same value twice.</remarks>
internal sealed class StatementShape(ParsedStatement parsed, IReadOnlyDictionary<string, int>? parameterNames)
{
    private StatementEntry? _entry;

    public Statement Statement => parsed.Statement;

    /// <summary>The text as it was sent, with the comments around it, in which applications tag their statements.</summary>
    public string Text => field ??=
        parsed.Surrounded.Span.Trim().TrimEnd(';').TrimEnd() is var sent && sent.Length > parsed.Text.Length ? sent.ToString()
            : parsed.Text;

    /// <summary>The parser has computed the fingerprint, except for the statement inside PREPARE.</summary>
    public long QueryId => parsed.Fingerprint != 0 ? parsed.Fingerprint : Normal.Fingerprint;

    /// <summary>The SQL command, such as <c>SELECT</c> or <c>CREATE</c>.</summary>
    public string Operation => field ??= parsed.Statement switch
    {
        Query => "SELECT",
        Insert => "INSERT",
        Update => "UPDATE",
        Delete => "DELETE",
        Merge => "MERGE",
        _ => string.Concat(parsed.Text.TakeWhile(char.IsAsciiLetter)).ToUpperInvariant(),
    };

    /// <summary>The command and its first table, such as <c>SELECT users</c>.</summary>
    public string Summary => field ??= parsed.Statement is Query or Insert or Update or Delete or Merge && Normal.Table is { } table
        ? $"{Operation} {table}" : Operation;

    public string NormalizedText => Normal.Text;

    /// <summary>The normalized text without a limit on its length. It is not cached.</summary>
    public string WholeNormalizedText => Normalize(int.MaxValue / 2).Text;

    private Normalized Normal => field ??= Normalize(StatementTable.TextLengthMax);

    /// <summary>Returns the role's entry if this text has used it last, or else null.</summary>
    public StatementEntry? FindEntry(Role user, DatabaseId database) =>
        _entry is { IsRemoved: false } entry && entry.UserOid == user.Oid && entry.Database == database ? entry : null;

    public StatementEntry GetEntry(StatementTable table, Role user, DatabaseId database, string databaseName) =>
        FindEntry(user, database)
        ?? (_entry = table.Find(user, database, QueryId) ?? table.Add(user, database, databaseName, QueryId, NormalizedText));

    private Normalized Normalize(int lengthMax)
    {
        (string text, long fingerprint, string? table) = StatementText.Normalize(
            parsed.Text, parameterNames?.Keys.ToHashSet(StringComparer.OrdinalIgnoreCase), lengthMax);
        return new Normalized(text, fingerprint, table);
    }

    private sealed record Normalized(string Text, long Fingerprint, string? Table);
}
