using System.Data.Common;
using System.Globalization;
using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>A SQL session, in process or over the wire.</summary>
internal interface ISqlSession : IAsyncDisposable
{
    /// <summary>
    /// Runs statements with the parameters <c>$1</c>, <c>$2</c> and so on. Select only numbers and text, which come as text.
    /// </summary>
    Task<List<string?[]>> QueryAsync(string text, params object[] parameters);

    /// <summary>Returns the first value of a query, or null if it has no row.</summary>
    async Task<long?> NumberAsync(string text, params object[] parameters) =>
        await QueryAsync(text, parameters) is [[{ } number, ..], ..] ? long.Parse(number, CultureInfo.InvariantCulture) : null;
}

internal sealed class AdoSession(ShardForgeConnection connection) : ISqlSession
{
    public async Task<List<string?[]>> QueryAsync(string text, params object[] parameters)
    {
        await using ShardForgeCommand command = new(text, connection) { CommandTimeout = 0 };
        foreach (object value in parameters)
            command.Parameters.Add(new ShardForgeParameter(null, value));
        await using DbDataReader reader = await command.ExecuteReaderAsync();
        List<string?[]> rows = [];
        do
        {
            while (await reader.ReadAsync())
                rows.Add([.. Enumerable.Range(0, reader.FieldCount).Select(i => reader.IsDBNull(i) ? null : $"{reader.GetValue(i)}")]);
        }
        while (await reader.NextResultAsync());
        return rows;
    }

    public ValueTask DisposeAsync() => connection.DisposeAsync();
}
