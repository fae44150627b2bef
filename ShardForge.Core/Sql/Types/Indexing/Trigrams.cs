using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Common;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Indexing;

/// <summary>The trigrams of pg_trgm: the groups of three characters in the words of a text, in lower case.</summary>
/// <remarks>
/// A word is a run of letters and digits, with two spaces before it and one after it. So <c>Cat</c> has <c>"  c"</c>, <c>" ca"</c>,
/// <c>cat</c> and <c>"at "</c>. A trigram is a number of three bytes: its characters if they are ASCII, and otherwise PostgreSQL's hash of
/// them, so that similarities are the same as there.
/// </remarks>
internal static class Trigrams
{
    private const int Space = ' ';

    /// <summary>Returns a character as it counts for trigrams: in lower case, or a space if it is not part of words.</summary>
    public static int Normalize(int code) => Characters.IsLetterOrDigit(code) ? Characters.ToLower(code) : Space;

    /// <summary>Returns the distinct trigrams of a text, in ascending order.</summary>
    public static Span<int> SetOf(string text) => SortedSpan.SortDistinct(CollectionsMarshal.AsSpan(ListOf(text)));

    /// <summary>Returns the trigrams in the order of the text.</summary>
    /// <param name="text">The text.</param>
    /// <param name="isPart">Whether the text is part of a longer one, so that its first and last word may go on.</param>
    /// <param name="wordEnds">Receives the index of each word's last trigram.</param>
    public static List<int> ListOf(string text, bool isPart = false, List<int>? wordEnds = null)
    {
        const int Unknown = -1;
        List<int> trigrams = new(Math.Min(text.Length + 2, 4_096));
        int first = isPart ? Unknown : Space, second = first;
        foreach (Rune character in text.EnumerateRunes())
            Append(Normalize(character.Value));
        if (!isPart)
            Append(Space);
        return trigrams;

        void Append(int third)
        {
            Interrupts.Spend(4);
            if (first != Unknown && (second != Space || third != Space))
            {
                if (third == Space)
                    wordEnds?.Add(trigrams.Count);
                trigrams.Add((first | second | third) < 0x80 ? (first << 16) | (second << 8) | third : Hash(first, second, third));
            }

            (first, second) = third == Space ? (Space, Space) : (second, third);
        }
    }

    /// <summary>The share of the trigrams of both texts that each of them has.</summary>
    public static float Similarity(string left, string right)
    {
        Span<int> one = SetOf(left), other = SetOf(right);
        int shared = 0;
        for (int i = 0, j = 0; i < one.Length && j < other.Length;)
        {
            int order = one[i] - other[j];
            shared += order == 0 ? 1 : 0;
            i += order <= 0 ? 1 : 0;
            j += order >= 0 ? 1 : 0;
        }

        return shared == 0 ? 0 : (float)shared / (one.Length + other.Length - shared);
    }

    /// <summary>The greatest similarity of <paramref name="word"/> to a run of the text's trigrams, or to whole words if strict.</summary>
    /// <remarks>
    /// The search is greedy, as in PostgreSQL. At each possible end of a run, the start moves forward to where the similarity is
    /// greatest, and it never moves back.
    /// </remarks>
    public static float WordSimilarity(string word, string text, bool isStrict)
    {
        Span<int> wanted = SetOf(word);
        List<int> ends = [], trigrams = ListOf(text, wordEnds: ends);
        bool[] isWanted = new bool[trigrams.Count], isEnd = new bool[trigrams.Count];
        for (int i = 0; i < isWanted.Length; i++)
            isEnd[i] = (isWanted[i] = wanted.BinarySearch(trigrams[i]) >= 0) && !isStrict;
        ends.ForEach(end => isEnd[end] |= isStrict);

        // A trigram counts for a run at its last position so far.
        Dictionary<int, int> lastAt = [];
        bool[] counts = new bool[trigrams.Count];
        int start = isStrict ? 0 : Array.IndexOf(isWanted, value: true), distinct = 0, shared = 0;
        float best = 0;
        for (int end = start; end >= 0 && end < trigrams.Count; end++)
        {
            if (lastAt.TryGetValue(trigrams[end], out int before) && before >= start)
                counts[before] = false;
            else
                (distinct, shared) = (distinct + 1, shared + (isWanted[end] ? 1 : 0));
            (lastAt[trigrams[end]], counts[end]) = (end, true);
            if (!isEnd[end])
                continue;

            Interrupts.Spend(end - start);
            float greatest = -1;
            for ((int from, int size, int common) = (start, distinct, shared); from <= end; from++)
            {
                float similarity = (float)common / (wanted.Length + size - common);
                if (similarity > greatest && (!isStrict || from == 0 || isEnd[from - 1]))
                    (greatest, start, distinct, shared) = (similarity, from, size, common);
                if (counts[from])
                    (size, common) = (size - 1, common - (isWanted[from] ? 1 : 0));
            }

            best = Math.Max(best, greatest);
        }

        return best;
    }

    // The low three bytes of PostgreSQL's legacy CRC-32, which uses the reflected table but shifts to the left.
    private static int Hash(params ReadOnlySpan<int> characters)
    {
        Span<byte> bytes = stackalloc byte[4 * characters.Length];
        int length = 0;
        foreach (int character in characters)
            length += new Rune(character).EncodeToUtf8(bytes[length..]);
        return System.Buffers.Binary.BinaryPrimitives.ReverseEndianness(TsQueryFormat.ChecksumOf(bytes[..length])) >>> 8;
    }
}
