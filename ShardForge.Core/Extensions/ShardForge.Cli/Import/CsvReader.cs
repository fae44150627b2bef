using System.Text;

namespace ShardForge.Cli.Import;

/// <summary>Reads the rows of a CSV file (RFC 4180), and tracks their line numbers.</summary>
/// <remarks>
/// The reader is lenient: it accepts spaces around quotes and any line ending. A quote inside an unquoted cell is an ordinary character.
/// It is no library's, because an import must report each bad line: at a misplaced quote, Sep 0.18 silently joins rows, and
/// Sylvan.Data.Csv 1.4 either does the same or cannot read on.
/// </remarks>
/// <param name="text">The file.</param>
/// <param name="separator">The cell separator.</param>
/// <param name="skipsBlank">Whether to skip one space after each separator.</param>
internal sealed class CsvReader(TextReader text, char separator, bool skipsBlank = false)
{
    private readonly StringBuilder _cell = new();
    private int _nextLine = 1;

    /// <summary>The line on which the last row began.</summary>
    public int Line { get; private set; }

    /// <summary>The syntax error in the last row, or null.</summary>
    public string? Fault { get; private set; }

    /// <summary>Whether the file ends in the last cell, with neither a line break nor a quote to show that the cell is whole.</summary>
    public bool IsOpenEnded { get; private set; }

    /// <summary>Returns the next row, or null at the end of the file.</summary>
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

        IsOpenEnded = end < 0;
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
                Fault ??= "there is text after the end of a quoted cell; a quote inside a cell is written twice";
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
