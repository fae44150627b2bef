using System.Text;
using ShardForge.Admin;
using ShardForge.Cli.Input;
using ShardForge.Sql;

namespace ShardForge.Cli.Sql;

/// <summary>Runs the script of <c>sql --file</c> up to its first error, and reports what was committed.</summary>
/// <param name="session">The invocation of the command.</param>
/// <param name="text">The script.</param>
/// <param name="isSingle">Whether the whole script runs as one transaction, ignoring its own COMMITs.</param>
internal sealed class ScriptFile(Session session, InputText text, bool isSingle)
{
    private readonly ResultWriter _writer = new(session) { IsInList = session.Output.IsJson };

    // The statement that was sent and not answered yet, and the one that began the open transaction.
    private ScriptItem? _running, _begin;
    private bool _hasCommitted;

    /// <summary>Reads the whole script before anything runs, so that a truncated or unsupported file changes nothing.</summary>
    /// <exception cref="InvalidDataException">The script cannot be run.</exception>
    public async Task CheckAsync(CancellationToken cancellationToken)
    {
        try
        {
            await CheckItemsAsync(cancellationToken);
        }
        catch (DecoderFallbackException error)
        {
            throw text.Explain(error);
        }
    }

    private async Task CheckItemsAsync(CancellationToken cancellationToken)
    {
        using TextReader lines = text.Read();
        ScriptReader reader = new(new PlainLines(lines));
        bool hasStatements = false;
        while (await reader.ReadAsync(prompt: null, cancellationToken) is { } item)
        {
            if (ScriptSession.FindFault(item) is { } fault)
                throw new InvalidDataException(fault);
            if (!text.IsNamed && item.Head is ["SET", "CLIENT_ENCODING", ..] && TextEncoding.FindDeclared(item.Text) is { } declared
                && declared.CodePage != text.Encoding.CodePage)
            {
                throw new InvalidDataException($"Line {item.Line} changes the encoding from {text.Encoding.WebName} to {declared.WebName}. "
                    + "A script has one encoding: split it, or name that with --encoding.");
            }

            if (isSingle && item.Head is ["ROLLBACK" or "ABORT", ..] && !item.Head.Contains("TO", StringComparer.Ordinal))
                throw new InvalidDataException($"Line {item.Line}: ROLLBACK would end the transaction of --single-transaction.");
            if (isSingle && hasStatements && IsConnect(item) && !reader.IsDump)
                throw new InvalidDataException($"Line {item.Line}: \\connect would end the transaction of --single-transaction.");
            hasStatements |= !item.IsCommand;
        }

        if (reader.IsInDump)
            await session.TellAsync($"{ScriptReader.CutOffWarning}");
        if (!hasStatements)
            await session.TellAsync($"The script has no statements.");
    }

    public async Task<int> RunAsync(IClusterAdmin admin, string? database, CancellationToken cancellationToken)
    {
        await using ScriptSession script = new(session, admin, _writer, text.Encoding) { Database = database };
        try
        {
            await RunAsync(script, cancellationToken);
        }
        catch (Exception error)
        {
            await _writer.EndListAsync();
            await (error is ShardForgeSqlException failed && _running is { } statement
                ? session.TellAsync($"shardforge: {SqlErrorText.Describe(failed, statement.Text, statement.Line)}")
                : session.TellFailureAsync(error));
            await session.TellAsync($"{DescribeOutcome(error)}");
            return ExitCode.Failed;
        }

        await _writer.EndListAsync();
        if (_begin is null)
            return ExitCode.Done;
        await session.TellAsync($"shardforge: the script ends without COMMIT. {DescribeOutcome(error: null)}");
        return ExitCode.Failed;
    }

    private static bool IsConnect(ScriptItem item) => item.IsCommand && item.Words[0] is "\\c" or "\\connect";

    private async Task RunAsync(ScriptSession script, CancellationToken cancellationToken)
    {
        using TextReader lines = text.Read();
        ScriptReader reader = new(new PlainLines(lines));
        if (isSingle)
            await script.BeginAsync(cancellationToken);
        while (await reader.ReadAsync(prompt: null, cancellationToken) is { } item)
        {
            if (item.IsCommand && !await script.RunCommandAsync(item, cancellationToken))
                break;
            if (item.IsCommand)
                continue;
            if (isSingle && (item.IsCommit || item.Head is ["BEGIN"] or ["BEGIN" or "START", "TRANSACTION" or "WORK"]))
                await script.TellOnceAsync(item, "BEGIN and COMMIT are left out: with --single-transaction the script commits at its end.");
            else
                await RunStatementAsync(script, item, reader, cancellationToken);
        }

        if (!isSingle)
            return;
        _running = new ScriptItem("commit", Line: 0) { Head = ["COMMIT"] };
        await script.RunQuietlyAsync(_running.Text, cancellationToken);
    }

    private async Task RunStatementAsync(ScriptSession script, ScriptItem statement, ScriptReader reader, CancellationToken token)
    {
        _running = statement;
        bool hasRun = await script.RunStatementAsync(statement, reader, token);
        _running = null;
        if (!hasRun || isSingle)
            return;
        bool wasOpen = _begin is not null;
        _hasCommitted |= wasOpen ? statement.IsCommit : !_writer.IsInTransaction;

        // COMMIT AND CHAIN ends one transaction and begins the next.
        _begin = !_writer.IsInTransaction ? null : !wasOpen || statement.IsCommit ? statement : _begin;
    }

    private string DescribeOutcome(Exception? error)
    {
        // A SQL error other than 40003 means that the statement had no effect. After any other error, a commit may have succeeded unseen.
        bool isUnknown = _running is { } sent && error is not ShardForgeSqlException { SqlState: not "40003" }
            && (sent.IsCommit || (!isSingle && _begin is null));
        if (isSingle)
            return isUnknown ? "It is not known whether the script was committed: all of it was, or nothing." : "Nothing was changed.";
        string what = _begin is not null ? $"the transaction that begins in line {_begin.Line}" : $"the statement in line {_running?.Line}";
        string before = _hasCommitted ? "What was committed earlier stays." : "Nothing was committed earlier.";
        if (isUnknown)
            return $"It is not known whether {what} was committed. {before}";
        if (_begin is not null)
            return $"All of {what} was rolled back. {before}";
        if (_running is { Head: ["CALL" or "DO", ..] })
            return $"If {what} has run a COMMIT, what it committed stays. The rest of it was rolled back. {before}";
        return _hasCommitted ? "What the script committed up to there stays, and the rest was not run." : "Nothing was changed.";
    }
}
