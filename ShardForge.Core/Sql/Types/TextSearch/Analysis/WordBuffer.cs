using System.Buffers;
using System.Text;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>A word that a dictionary edits in place.</summary>
internal sealed class WordBuffer
{
    private char[] _characters = new char[32];

    /// <summary>The length of the word. Setting it drops the end.</summary>
    public int Length { get; set; }

    public Span<char> Span => _characters.AsSpan(0, Length);

    public void SetLowerCase(ReadOnlySpan<char> text)
    {
        if (Ascii.ToLower(text, _characters, out int length) == OperationStatus.Done)
            Length = length;
        else
            Replace(0, Characters.ToLower(text.ToString()));
    }

    /// <summary>Replaces everything from an index on.</summary>
    public void Replace(int start, ReadOnlySpan<char> text)
    {
        Length = start + text.Length;
        if (Length > _characters.Length)
            Array.Resize(ref _characters, 2 * Length);
        text.CopyTo(_characters.AsSpan(start));
    }

    public override string ToString() => new(Span);
}
