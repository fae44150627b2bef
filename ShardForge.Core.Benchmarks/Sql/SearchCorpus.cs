using System.IO.Compression;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Cuts the text files of a folder into documents of 50 words, which overlap if the text is too short.</summary>
internal sealed class SearchCorpus
{
    private const int DocumentWords = 50, StopWords = 100;

    private readonly string[] _words;
    private readonly int _stride, _used;

    /// <summary>Reads the files that end in <c>.txt</c>, and those compressed with gzip that end in <c>.gz</c> or <c>.dz</c>.</summary>
    public SearchCorpus(string folder, int documents)
    {
        _words = [.. Directory.GetFiles(folder).Where(static file => Path.GetExtension(file) is ".txt" or ".gz" or ".dz")
            .Order(StringComparer.Ordinal)
                .SelectMany(static file => Read(file).Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries))];
        if (_words.Length < 100_000)
            throw new InvalidOperationException($"{folder} has only {_words.Length} words.");
        _stride = Math.Clamp(_words.Length / documents, 1, DocumentWords);
        _used = (int)Math.Min((long)_stride * documents, _words.Length);
    }

    public string DocumentAt(int number) =>
        string.Join(' ', _words, (int)((long)number * _stride % (_words.Length - DocumentWords)), DocumentWords);

    /// <summary>Returns queries of four kinds. Their words are chosen by frequency, and all of them occur in the documents.</summary>
    public (string Kind, string[] Queries)[] ListQueries(int count)
    {
        string[] ranked = [.. _words.Take(_used).Where(IsWord).CountBy(static word => word, StringComparer.Ordinal)
            .OrderByDescending(static each => each.Value).Select(static each => each.Key)];
        HashSet<string> stops = new(ranked.Take(StopWords), StringComparer.Ordinal);
        string[] pairs = [.. Enumerable.Range(0, count).Select(i => Enumerable.Range(i * (_used / (count + 1)), _used / count)
            .Where(at => _words.Skip(at).Take(2).All(word => IsWord(word) && !stops.Contains(word)))
            .Select(at => $"{_words[at]} {_words[at + 1]}").FirstOrDefault()).OfType<string>()];
        return
        [
            ("search, common word", [.. ranked.Skip(StopWords).Take(count)]),
            ("search, rare word", [.. ranked.Skip(50 * StopWords).Take(count)]),
            ("search, two words", pairs),
            ("search, phrase", Array.ConvertAll(pairs, static pair => $"\"{pair}\"")),
        ];
    }

    private static bool IsWord(string word) => word.Length > 3 && word.All(char.IsAsciiLetterLower);

    private static string Read(string file)
    {
        using FileStream stored = File.OpenRead(file);
        using StreamReader reader = new(Path.GetExtension(file) is ".txt" ? stored : new GZipStream(stored, CompressionMode.Decompress));
        return reader.ReadToEnd();
    }
}
