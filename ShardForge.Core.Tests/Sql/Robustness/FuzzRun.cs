using System.Data.Common;
using System.Globalization;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>The seed, the length and the findings of one run of a fuzzer.</summary>
/// <remarks><c>SHARDFORGE_SEED</c> gives another run, and <c>SHARDFORGE_STATEMENTS</c> a longer one.</remarks>
internal sealed class FuzzRun
{
    private static readonly string[] s_insertions =
    [
        "0", "-", "9999999999", "99999999999999999999", "e999", ".", ":", ",", " ", "\"", "\\", "%", "$", "(", ")", "[", "]", "{", "}",
        "*", "é", "\U0001F600",
    ];

    private readonly int _seed = ReadVariable("SHARDFORGE_SEED") ?? 1;
    private readonly Dictionary<string, string> _faults = new(StringComparer.Ordinal);

    public FuzzRun(int statements)
    {
        Count = ReadVariable("SHARDFORGE_STATEMENTS") ?? statements;
        Random = new Random(_seed);
        TestContext.Out.WriteLine(Variables);
    }

    public int Count { get; }

    public Random Random { get; }

    /// <summary>The number of statements that succeeded. A low count means that the fuzzer does not get past the parser.</summary>
    public int SucceededCount { get; private set; }

    private string Variables => $"SHARDFORGE_SEED={_seed} SHARDFORGE_STATEMENTS={Count}";

    public T Pick<T>(IReadOnlyList<T> choices) => choices[Random.Next(choices.Count)];

    /// <summary>Cuts, repeats or replaces a few characters.</summary>
    public string Damage(string text)
    {
        string[] runes = [.. text.EnumerateRunes().Select(static rune => rune.ToString())];
        int first = Random.Next(runes.Length + 1), end = Math.Min(runes.Length, first + Random.Next(3));
        string[] damaged = Random.Next(5) switch
        {
            0 => runes[..first],
            1 => [.. runes[..end], .. runes[first..]],
            2 => [.. runes[..first], .. runes[end..]],
            _ => [.. runes[..first], Pick(s_insertions), .. runes[end..]],
        };
        return string.Concat(damaged);
    }

    /// <summary>Runs a statement to its end, and records any outcome that is neither a result nor an ordinary SQL error.</summary>
    public async Task TryAsync(DbConnection connection, string text)
    {
        Task running = Task.Run(async () =>
        {
            await using DbCommand command = connection.CreateCommand();
            command.CommandText = text;
            await command.ExecuteNonQueryAsync();
        });
        await running.WaitAsync(Connections.Patience).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!running.IsCompleted)
            Assert.Fail($"{Variables}: this statement does not end: {text}\n{string.Join("\n\n", _faults.Values)}");
        if (running.IsCompletedSuccessfully)
            SucceededCount++;
        if (running.Exception?.InnerException is { } error and not DbException { SqlState: not (null or "XX000") })
        {
            error = error.GetBaseException();
            string[] frames = [.. (error.StackTrace ?? "").Split('\n').Where(static line => line.Contains("ShardForge.")).Take(2)];
            Note(string.Concat(frames), $"{text}\n{error.GetType().Name}: {error.Message}\n{string.Join('\n', frames)}");
        }
    }

    /// <summary>Keeps the shortest example for each place at which something failed.</summary>
    public void Note(string place, string example)
    {
        if (!_faults.TryGetValue(place, out string? known) || example.Length < known.Length)
            _faults[place] = example;
    }

    public void AssertNoFaults() => Assert.That(_faults, Has.Count.Zero, $"{Variables}\n\n{string.Join("\n\n", _faults.Values)}");

    private static int? ReadVariable(string name) =>
        Environment.GetEnvironmentVariable(name) is { } text ? int.Parse(text, CultureInfo.InvariantCulture) : null;
}
