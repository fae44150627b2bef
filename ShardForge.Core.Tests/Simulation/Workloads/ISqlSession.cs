using System.Globalization;

namespace ShardForge.Tests.Simulation;

/// <summary>Statements with the values of their parameters <c>$1</c>, <c>$2</c> and so on.</summary>
internal sealed record Query(string Text, params object[] Parameters);

/// <summary>A SQL session, in process or over the wire. Select only numbers and text, which come as text.</summary>
internal interface ISqlSession : IAsyncDisposable
{
    /// <summary>Sends queries together, and returns the rows of all. Without <c>begin</c>, they are one transaction.</summary>
    async Task<List<string?[]>> RunAsync(params Query[] batch)
    {
        List<string?[]> rows = await SendAsync(batch);
        TableRows.NoteAnswer(batch);
        return rows;
    }

    /// <summary>Does the work of <see cref="RunAsync"/>.</summary>
    Task<List<string?[]>> SendAsync(params Query[] batch);

    Task<List<string?[]>> QueryAsync(string text, params object[] parameters) => RunAsync(new Query(text, parameters));

    /// <summary>Returns the first value of a query, or null if it has no row.</summary>
    async Task<long?> NumberAsync(string text, params object[] parameters) =>
        await QueryAsync(text, parameters) is [[{ } number, ..], ..] ? long.Parse(number, CultureInfo.InvariantCulture) : null;
}
