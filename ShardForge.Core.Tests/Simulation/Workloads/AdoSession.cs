using System.Data.Common;
using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>A session of the ADO.NET provider. <see cref="Interruptions"/> concern only an impatient one.</summary>
internal sealed class AdoSession(ShardForgeConnection connection, bool isImpatient = false) : ISqlSession
{
    public async Task<List<string?[]>> SendAsync(params Query[] batch)
    {
        bool isLate = Scheduler.Current.Process.HasStopped;
        List<string?[]> rows = await ExecuteAsync(batch);
        if (isLate && rows.Count > 0)
            Report.Fail($"{Scheduler.Current.Process.Name} has stopped its node, which still answers {batch[0].Text}.");
        return rows;
    }

    public ValueTask DisposeAsync() => connection.DisposeAsync();

    private async Task<List<string?[]>> ExecuteAsync(Query[] batch)
    {
        using CancellationTokenSource patience = new();
        using IDisposable? interruption = isImpatient ? Interruptions.Plan(patience.Cancel) : null;
        if (batch is [Query query])
        {
            await using ShardForgeCommand command = new(query.Text, connection) { CommandTimeout = 0 };
            AddParameters(command.Parameters, query);
            return await ReadAsync(await command.ExecuteReaderAsync(patience.Token), patience.Token);
        }

        await using ShardForgeBatch commands = new() { Connection = connection, Timeout = 0 };
        foreach (Query each in batch)
        {
            ShardForgeBatchCommand command = new(each.Text);
            AddParameters(command.Parameters, each);
            commands.BatchCommands.Add(command);
        }

        return await ReadAsync(await commands.ExecuteReaderAsync(patience.Token), patience.Token);
    }

    private static void AddParameters(ShardForgeParameterCollection parameters, Query query)
    {
        foreach (object value in query.Parameters)
            parameters.Add(new ShardForgeParameter(null, value));
    }

    private static async Task<List<string?[]>> ReadAsync(DbDataReader opened, CancellationToken token)
    {
        await using DbDataReader reader = opened;
        List<string?[]> rows = [];
        do
        {
            while (await reader.ReadAsync(token))
                rows.Add([.. Enumerable.Range(0, reader.FieldCount).Select(i => reader.IsDBNull(i) ? null : $"{reader.GetValue(i)}")]);
        }
        while (await reader.NextResultAsync(token));
        return rows;
    }
}
