using System.Runtime.CompilerServices;
using Microsoft.AspNetCore.Http;
using ShardForge.Admin;
using ShardForge.Sql;

namespace ShardForge.WebConsole;

/// <summary>Runs the editor's text in a new session, as the role that the host chooses for the request.</summary>
/// <remarks>
/// The page first runs every text in the mode <c>read</c>. If that fails with SQLSTATE 25006, it asks the user, and then repeats the text
/// in the mode <c>write</c>.
/// </remarks>
internal sealed class SqlEditor(Func<IClusterAdmin> admin, ShardForgeConsoleOptions options, ConsoleActions actions, TimeProvider time)
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(5);

    public async Task<IResult> RunAsync(HttpContext context, string mode)
    {
        if (!options.ShowData || options.SqlRole?.Invoke(context) is not { } role)
            return ConsoleAccess.Forbid("The SQL editor needs the options ShowData and SqlRole.");
        bool writes = mode == "write";
        if (writes && !options.AllowActions)
            return ConsoleAccess.Forbid("The SQL editor is read-only without the option AllowActions. Nothing was changed.");
        if (await ConsoleAnswer.TryReadAsync(context, ConsoleJson.Default.EditorRequest).ConfigureAwait(false)
            is not { Text: { } text } request)
            return ConsoleAnswer.Malformed;

        // The text itself is not recorded, because it can contain data and passwords.
        string? database = request.Database is "" ? null : request.Database;
        string user = ConsoleAccess.UserOf(context);
        string what = $"run SQL that writes, as role {role}{(database is null ? "" : $", in database {database}")}";
        return await ConsoleAnswer.RunAsync(context, s_limit, "The statement was cancelled after five minutes.",
            ConsoleJson.Default.EditorAnswer, token => writes
                ? actions.RecordAsync(user, what, () => ExecuteAsync(role, database, text, writes, token), static answer =>
                    answer.Failure is { } failure ? $"It ended with the error {failure.SqlState}."
                    : answer.IsRolledBack ? "It left a transaction open, which was rolled back." : null)
                : ExecuteAsync(role, database, text, writes, token)).ConfigureAwait(false);
    }

    private async Task<EditorAnswer> ExecuteAsync(
        string role, string? database, string text, bool writes, CancellationToken cancellationToken)
    {
        IAdminSqlSession session = await admin().OpenSqlAsRoleAsync(role, !writes, database, cancellationToken).ConfigureAwait(false);
        await using ConfiguredAsyncDisposable closing = session.ConfigureAwait(false);
        long begun = time.GetTimestamp();
        EditorAnswer answer = new();
        try
        {
            await foreach (SqlPart part in session.RunAsync(text, cancellationToken).ConfigureAwait(false))
            {
                answer.Add(part);

                // A text that writes is committed only if it is read to its end.
                if (answer.IsTruncated && !writes)
                    break;
            }
        }
        catch (ShardForgeSqlException error)
        {
            answer.Failure = new(error.SqlState, error.Message, error.Position, error.Detail, error.Hint);
        }

        answer.Milliseconds = time.GetElapsedTime(begun).TotalMilliseconds;
        return answer;
    }
}

internal sealed record EditorRequest(string? Text, string? Database);

/// <summary>What the statements of one text returned, up to a limit.</summary>
internal sealed class EditorAnswer
{
    private const int RowsMax = 1_000, CharactersMax = 150_000, CellLengthMax = 2_000, ResultsMax = 100, NoticesMax = 100;

    private EditorResult? _open;
    private int _characters;

    public List<EditorResult> Results { get; } = [];

    public List<string> Notices { get; } = [];

    /// <summary>Whether rows or results were left out.</summary>
    public bool IsTruncated { get; private set; }

    /// <summary>Whether the text left a transaction open, which ended with the session and was rolled back.</summary>
    public bool IsRolledBack { get; private set; }

    public EditorFailure? Failure { get; set; }

    public double Milliseconds { get; set; }

    public void Add(SqlPart part)
    {
        Notices.AddRange(part.Notices.Take(NoticesMax - Notices.Count).Select(static notice => ConsoleAnswer.Cut(notice, CellLengthMax)));
        if (part is { Columns: null, Done: null, Rows.Count: 0 })
            return;
        if (_open is null)
        {
            _open = new EditorResult { Columns = part.Columns };
            IsTruncated |= Results.Count == ResultsMax;
            if (Results.Count < ResultsMax)
                Results.Add(_open);
        }

        foreach (IReadOnlyList<string?> row in part.Rows)
        {
            if (_open.Rows.Count == RowsMax || _characters > CharactersMax)
            {
                IsTruncated = true;
                break;
            }

            _open.Rows.Add([.. row.Select(static cell => cell is null ? null : ConsoleAnswer.Cut(cell, CellLengthMax))]);
            _characters += _open.Rows[^1].Sum(static cell => 1 + (cell?.Length ?? 0));
        }

        if (part.Done is null)
            return;
        _open.Tag = part.Done;
        (_open, IsRolledBack) = (null, part.IsInTransaction);
    }
}

/// <summary>The result of one statement. It has no tag if the statement did not run to its end.</summary>
internal sealed class EditorResult
{
    public IReadOnlyList<SqlColumn>? Columns { get; init; }

    public List<string?[]> Rows { get; } = [];

    public string? Tag { get; set; }
}

internal sealed record EditorFailure(string SqlState, string Message, int Position, string? Detail, string? Hint);
