namespace ShardForge.Cli.Sql;

/// <summary>The SQL shell's history, in a file that only the user can read. Lines that contain "password" are not saved.</summary>
internal sealed class StatementHistory
{
    private const int LinesMax = 1_000;

    private readonly string? _path;
    private readonly List<string> _lines = [];

    /// <param name="path">The history file, or null to keep the history only in memory.</param>
    public StatementHistory(string? path)
    {
        _path = path;
        try
        {
            if (path is not null && File.Exists(path))
            {
                string[] all = File.ReadAllLines(path);
                _lines.AddRange(all.TakeLast(LinesMax));
                if (all.Length > 2 * LinesMax)
                    File.WriteAllLines(path, _lines);
            }
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            _path = null;
        }
    }

    public IReadOnlyList<string> Lines => _lines;

    public static StatementHistory OfUser()
    {
        string folder = Environment.GetFolderPath(Environment.SpecialFolder.LocalApplicationData);
        return new(folder.Length == 0 ? null : Path.Combine(folder, "shardforge", "sql-history"));
    }

    public void Add(string line)
    {
        if (_lines.Count > 0 && _lines[^1] == line)
            return;
        _lines.Add(line);
        if (_lines.Count > LinesMax)
            _lines.RemoveAt(0);
        if (_path is null || line.Contains("password", StringComparison.OrdinalIgnoreCase))
            return;
        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(_path)!);
            FileStreamOptions options = new() { Mode = FileMode.Append, Access = FileAccess.Write };
            if (!OperatingSystem.IsWindows())
                options.UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite;
            using StreamWriter file = new(_path, options);
            file.WriteLine(line);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The shell works without a history file.
        }
    }
}
