using System.Globalization;
using System.Text;
using ShardForge.Benchmarks.Sql.Oltp;

namespace ShardForge.Benchmarks.Sql.Features;

/// <summary>One block of <c>Features.sql</c> at one size.</summary>
internal sealed class SqlFeature
{
    private readonly string[] _statements;
    private readonly Lazy<byte[]> _copied;
    private readonly int _rows;

    private SqlFeature(string[] lines, bool isLarge, int rows, int seed)
    {
        string[] header = lines[0][3..].Split(": "), sizes = header[1].Split(", ");
        long size = long.Parse(sizes[isLarge ? 1 : 0], CultureInfo.InvariantCulture);

        // Only the sizes that are a share of a table shrink with it.
        (Name, IsLarge, Size, _rows) = (header[0], isLarge, (int)(size < 100_000 ? size : size * rows / 1_000_000), rows);
        Before = Directive("before");
        Writes = Directive("writes");
        _statements = Fill(string.Join('\n', lines.Where(static line => !line.StartsWith("--", StringComparison.Ordinal))))
            .Split(';', StringSplitOptions.TrimEntries);
        _copied = new(() =>
        {
            Random random = new(seed);
            return Encoding.UTF8.GetBytes(string.Concat(Enumerable.Range(0, Size).Select(i => $"{random.Next(1_000_003)}\tnote {i}\n")));
        });

        string Fill(string text) =>
            text.Replace("{n}", $"{Size}", StringComparison.Ordinal).Replace("{rows}", $"{rows}", StringComparison.Ordinal);

        string? Directive(string name) => Array.Find(lines, line => line.StartsWith($"-- {name}: ", StringComparison.Ordinal)) is { } line
            ? Fill(line[(name.Length + 5)..]).Replace("; ", ";\n", StringComparison.Ordinal) : null;
    }

    public string Name { get; }

    public bool IsLarge { get; }

    public int Size { get; }

    public string? Before { get; }

    public string? Writes { get; }

    /// <summary>How often it can run after <see cref="Before"/>. A large delete uses its rows up.</summary>
    public int RunsMax => Writes is not null && 10L * Size > _rows ? 1 : _rows / 10;

    public static string Read(string name)
    {
        using StreamReader reader = new(typeof(SqlFeature).Assembly.GetManifestResourceStream($"Features.{name}.sql")!);
        return reader.ReadToEnd().Replace("{quiet}", "with (autovacuum_enabled = false)", StringComparison.Ordinal);
    }

    public static IEnumerable<SqlFeature> All(int rows, int seed) =>
        from block in Read("Features").Split("\n\n").Skip(1)
        from isLarge in new[] { false, true }
        select new SqlFeature(block.Trim().Split('\n'), isLarge, rows, seed);

    /// <returns>The number of rows that the statements have returned.</returns>
    public int Run(Client client)
    {
        int first = client.Between(1, Math.Max(1, _rows - Size + 1)), count = 0;
        foreach (string statement in _statements)
        {
            if (statement.StartsWith("copy ", StringComparison.Ordinal))
                client.Copy(statement, statement.EndsWith("stdin", StringComparison.Ordinal) ? _copied.Value : null);
            else if (statement.Contains("$1", StringComparison.Ordinal))
                count += client.Query(statement, first).Count;
            else
                count += client.Query(statement).Count;
        }

        return count;
    }
}
