using System.IO.Hashing;

namespace ShardForge.Cli.Import;

/// <summary>Validates a whole file before anything is written, and reports the lines that will not be stored exactly as written.</summary>
/// <remarks>Finding duplicate keys takes about 40 bytes of memory per key.</remarks>
internal sealed class ImportCheck(Session session, ImportFile source)
{
    private const int LinesShown = 10;

    private readonly DateTimeOffset _now = session.Console.Time.GetUtcNow();
    private readonly HashSet<int> _replaced = [];
    private readonly Dictionary<string, (int First, long Count)> _notes = new(StringComparer.Ordinal);

    /// <summary>The number of invalid lines.</summary>
    public long Faults { get; private set; }

    /// <summary>The number of lines that a later line with the same key overrides.</summary>
    public int Replaced => _replaced.Count;

    public async Task RunAsync(CancellationToken cancellationToken)
    {
        Dictionary<UInt128, int> lines = [];
        await foreach (ImportRow row in source.ReadAsync(cancellationToken))
        {
            if (row.Fault is not null)
            {
                if (++Faults <= LinesShown)
                    await session.TellAsync($"Line {row.Line}: {row.Fault}.");
                continue;
            }

            Note(row.Line, row.ExpiresAt <= _now ? "the entry has expired, and is left out" : row.Note);
            UInt128 key = XxHash128.HashToUInt128(row.Key);
            if (lines.TryGetValue(key, out int before) && _replaced.Add(before) && Replaced <= LinesShown)
                await session.TellAsync($"Line {row.Line} has the same key as line {before}, '{KeyText.Show(row.Key)}', and replaces it.");
            lines[key] = row.Line;
        }

        if (Faults > LinesShown)
            await session.TellAsync($"And {Faults - LinesShown:N0} more lines are not understood.");
        if (Replaced > LinesShown)
            await session.TellAsync($"And {Replaced - LinesShown:N0} more lines repeat a key.");
        foreach ((string note, (int first, long count)) in _notes)
            await session.TellAsync($"Line {first}{(count > 1 ? $" and {count - 1} more" : "")}: {note}.");
    }

    /// <summary>Returns the entries to store, with each key once.</summary>
    public IAsyncEnumerable<ImportRow> ReadEntriesAsync(CancellationToken cancellationToken) =>
        source.ReadAsync(cancellationToken).Where(row => row.Fault is null && !(row.ExpiresAt <= _now) && !_replaced.Contains(row.Line));

    private void Note(int line, string? note)
    {
        if (note is null)
            return;
        if (_notes.Count >= LinesShown && !_notes.ContainsKey(note))
            note = "other fields are left out, or other cells are converted";
        _notes[note] = _notes.TryGetValue(note, out (int First, long Count) seen) ? (seen.First, seen.Count + 1) : (line, 1);
    }
}
