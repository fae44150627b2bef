using System.Globalization;
using ShardForge.Backup;

namespace ShardForge.Cli;

/// <summary>A terminal line that shows the progress of a backup or restore. Disposing clears it.</summary>
internal sealed class ProgressLine(TextWriter terminal) : IProgress<BackupProgress>, IDisposable
{
    private int _width;

    /// <summary>Creates the line, or returns null if standard error is not a terminal.</summary>
    public static ProgressLine? Open(ToolConsole console) => console.ShowsProgress ? new(console.Error) : null;

    public void Report(BackupProgress value)
    {
        string share = value.KeysExpected is > 0 and long all ? $", {Math.Min(100, 100 * value.Keys / all)} %" : "";
        Show(string.Create(CultureInfo.InvariantCulture, $"{value.Keys:N0} keys, {value.Bytes / 1e6:N0} MB{share}"));
    }

    public void Dispose() => Show("");

    private void Show(string text)
    {
        terminal.Write($"{text.PadRight(_width)}\r");
        _width = text.Length;
    }
}
