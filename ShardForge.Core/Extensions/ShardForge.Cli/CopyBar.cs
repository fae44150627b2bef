using System.Globalization;
using ShardForge.Follow;

namespace ShardForge.Cli;

/// <summary>A follower's messages on standard error, and below them on a terminal the progress bar of its copy.</summary>
internal sealed class CopyBar(ToolConsole console) : IProgress<CopyProgress>, IDisposable
{
    private const int Cells = 30;

    private static readonly TimeSpan s_frame = TimeSpan.FromMilliseconds(100);

    private readonly System.Threading.Lock _lock = new();
    private long _drawnAt;
    private int _width;

    public void Say(string message)
    {
        lock (_lock)
        {
            Draw("");
            console.Error.WriteLine(message);
            _drawnAt = 0;
        }
    }

    public void Report(CopyProgress value)
    {
        lock (_lock)
        {
            if (!console.ShowsProgress || console.Time.GetElapsedTime(_drawnAt) < s_frame)
                return;

            // The expected rows are an estimate, so only the last table completes the bar.
            double share = value.Tables == value.TablesExpected ? 1
                : value.RowsExpected > 0 ? Math.Min(0.99, (double)value.Rows / value.RowsExpected)
                : (double)value.Tables / value.TablesExpected;
            Draw(string.Create(CultureInfo.InvariantCulture, $"[{new string('#', (int)(share * Cells)),-Cells}] {(int)(share * 100)} %, "
                + $"{value.Rows:N0} rows, {value.Tables} of {value.TablesExpected} tables"));
            _drawnAt = console.Time.GetTimestamp();
        }
    }

    public void Dispose()
    {
        lock (_lock)
            Draw("");
    }

    private void Draw(string text)
    {
        if (_width > 0 || text.Length > 0)
            console.Error.Write($"{text.PadRight(_width)}\r");
        _width = text.Length;
    }
}
