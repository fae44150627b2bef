using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>The simple query protocol: runs a text with any number of statements, and returns the results in text format.</summary>
internal sealed class SimpleQuery(SqlSession session, MessageWriter writer, RunningStatement running)
{
    public async ValueTask RunAsync(string text, CancellationToken stopping)
    {
        session.Client!.BeginQuery(text);
        try
        {
            using ScriptRun script = session.Start(text, [], parameterNames: null, isFirstOfBatch: true, isLastOfBatch: true,
                running.Begin(session.Settings.View.StatementTimeout));
            script.Form = new ResultForm(Formats: default, HasNames: true);
            if (script.IsAtEnd)
                writer.Write('I');
            bool isRunning = true;
            while (isRunning && await script.NextAsync().ConfigureAwait(false) is { } result)
            {
                isRunning = await SendAsync(script, result, stopping).ConfigureAwait(false);
                running.Begin(session.Settings.View.StatementTimeout);
            }
        }
        finally
        {
            running.End();
        }
    }

    /// <returns>False if this was the last statement of the text.</returns>
    private async ValueTask<bool> SendAsync(ScriptRun script, StatementResult result, CancellationToken stopping)
    {
        long count = 0;
        if (result.HasRows)
        {
            FormatCodes formats = result.IsBinary ? FormatCodes.Binary : default;
            ResultCursor.WriteColumns(writer, result.Columns, formats);
            ResultCursor cursor = new(result, formats);
            await using (cursor.ConfigureAwait(false))
            {
                try
                {
                    count = await cursor.WriteAsync(writer, rowsMax: 0, session.Context, stopping).ConfigureAwait(false);
                }
                catch
                {
                    script.Fail();
                    throw;
                }
            }
        }

        // The last statement's CommandComplete is sent only after the implicit transaction has committed.
        bool isLast = script.IsAtEnd;
        if (isLast)
            await script.NextAsync().ConfigureAwait(false);
        writer.WriteCompletion(result, count);
        return !isLast;
    }
}
