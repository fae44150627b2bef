using System.Text;

namespace ShardForge.Cli.Import;

/// <summary>Rows of a CSV file (RFC 4180), with the lines at which they begin.</summary>
/// <remarks>
/// Also taken, as people type it: blanks around quotes, and any end of line. A quote inside a cell that does not begin with one is a
/// character like others.
/// </remarks>
/// <param name="text">The file.</param>
/// <param name="separator">What stands between two cells.</param>
/// <param name="skipsBlank">A blank behind each separator is no part of the cell.</param>
internal sealed class CsvReader(TextReader text, char separator, bool skipsBlank = false)
{
    private readonly StringBuilder _cell = new();
    private int _nextLine = 1;

    /// <summary>Where the last row began.</summary>
    public int Line { get; private set; }

    /// <summary>What is wrong with the last row; null: nothing.</summary>
    public string? Fault { get; private set; }

    /// <summary>The next row; null: there is none.</summary>
    public List<string>? Read()
    {
        if (text.Peek() < 0)
            return null;
        Line = _nextLine;
        Fault = null;
        List<string> cells = [];
        while (true)
        {
            if (skipsBlank && cells.Count > 0 && text.Peek() == ' ')
                _ = text.Read();
            cells.Add(ReadCell(out int end));
            if (end != separator)
            {
                if (end == '\r' && text.Peek() == '\n')
                    _ = text.Read();
                if (Fault is not null && _nextLine > Line && end >= 0)
                    Fault += $"; this row takes the lines up to {_nextLine}";
                _nextLine++;
                return cells;
            }
        }
    }

    private string ReadCell(out int end)
    {
        _cell.Clear();
        while ((end = text.Read()) >= 0 && !IsEnd(end))
        {
            if (end == '"' && IsBlank())
                return ReadQuoted(out end);
            _cell.Append((char)end);
        }

        return _cell.ToString();
    }

    private string ReadQuoted(out int end)
    {
        _cell.Clear();
        while (true)
        {
            int next = text.Read();
            if (next < 0)
            {
                Fault = "a quote is opened here and never closed, so the rest of the file is part of this row";
                end = next;
                return _cell.ToString();
            }

            if (next == '"' && text.Peek() != '"')
                break;
            if (next == '"')
                _ = text.Read();
            else if (next == '\n' || (next == '\r' && text.Peek() != '\n'))
                _nextLine++;
            _cell.Append((char)next);
        }

        while ((end = text.Read()) >= 0 && !IsEnd(end))
        {
            if (!char.IsWhiteSpace((char)end))
                Fault ??= "there is text behind the end of a quoted cell; a quote inside a cell is written twice";
        }

        return _cell.ToString();
    }

    private bool IsEnd(int next) => next == separator || next is '\r' or '\n';

    private bool IsBlank()
    {
        for (int i = 0; i < _cell.Length; i++)
        {
            if (!char.IsWhiteSpace(_cell[i]))
                return false;
        }

        return true;
    }
}
