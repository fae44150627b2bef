using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using Lucene.Net.Analysis.Ar;
using Lucene.Net.Analysis.Da;
using Lucene.Net.Analysis.De;
using Lucene.Net.Analysis.El;
using Lucene.Net.Analysis.Es;
using Lucene.Net.Analysis.Fi;
using Lucene.Net.Analysis.Fr;
using Lucene.Net.Analysis.Hi;
using Lucene.Net.Analysis.Hu;
using Lucene.Net.Analysis.Id;
using Lucene.Net.Analysis.It;
using Lucene.Net.Analysis.Nl;
using Lucene.Net.Analysis.No;
using Lucene.Net.Analysis.Pt;
using Lucene.Net.Analysis.Ru;
using Lucene.Net.Analysis.Sv;
using Lucene.Net.Analysis.Tr;
using Lucene.Net.Tartarus.Snowball;
using ShardForge.Sql.Types.TextSearch.Analysis;
using Stemmers = Lucene.Net.Tartarus.Snowball.Ext;

namespace ShardForge.FullText;

/// <summary>The languages of this package. The library finds this type by its name.</summary>
/// <remarks>Stored vectors and indexes hold the stems, so another version of Lucene.Net must give the same ones.</remarks>
[SuppressMessage("Performance", "CA1812", Justification = "The library creates it through reflection.")]
internal sealed class LuceneLanguages : ILanguagePackage
{
    // The Greek stemmer expects words without accents and without a final sigma.
    private const string GreekMarked = "άέήίϊΐόύϋΰώς", GreekPlain = "αεηιιιουυυωσ";

    // The Hungarian stemmer knows two letters only as Latin-1 writes them.
    private const string Hungarian = "őű", HungarianInLatin1 = "õû";

    // Lucene.Net has these among the stop words, and PostgreSQL does not.
    private const string RussianContentWords = "говорил жизнь кажется сегодня сказал сказала сказать человек";

    // A stemmer may replace a suffix by a longer one.
    private const int SpareCharacters = 8;

    private readonly ConcurrentDictionary<string, Language?> _languages = new(StringComparer.Ordinal);

    public Language? Find(string name) => _languages.GetOrAdd(name, Create);

    // A language has stop words only where PostgreSQL has them.
    private static Language? Create(string name) => name switch
    {
        "armenian" => Snowball<Stemmers.ArmenianStemmer>([]),
        "basque" => Snowball<Stemmers.BasqueStemmer>([]),
        "catalan" => Snowball<Stemmers.CatalanStemmer>([]),
        "danish" => Snowball<Stemmers.DanishStemmer>(DanishAnalyzer.DefaultStopSet),
        "dutch" => Snowball<Stemmers.DutchStemmer>(DutchAnalyzer.DefaultStopSet),
        "finnish" => Snowball<Stemmers.FinnishStemmer>(FinnishAnalyzer.DefaultStopSet),
        "french" => Snowball<Stemmers.FrenchStemmer>(FrenchAnalyzer.DefaultStopSet),
        "german" => Snowball<Stemmers.GermanStemmer>(GermanAnalyzer.DefaultStopSet, finish: ShortenNiss),
        "hungarian" => Snowball<Stemmers.HungarianStemmer>(HungarianAnalyzer.DefaultStopSet,
            static word => Translate(word.Span, Hungarian, HungarianInLatin1),
            static word => Translate(word.Span, HungarianInLatin1, Hungarian)),
        "irish" => Snowball<Stemmers.IrishStemmer>([]),
        "italian" => Snowball<Stemmers.ItalianStemmer>(ItalianAnalyzer.DefaultStopSet),
        "norwegian" => Snowball<Stemmers.NorwegianStemmer>(NorwegianAnalyzer.DefaultStopSet),
        "portuguese" => Snowball<Stemmers.PortugueseStemmer>(PortugueseAnalyzer.DefaultStopSet),
        "romanian" => Snowball<Stemmers.RomanianStemmer>([]),
        "russian" => Snowball<Stemmers.RussianStemmer>(
            RussianAnalyzer.DefaultStopSet.Except(RussianContentWords.Split(' '), StringComparer.Ordinal),
            static word => word.Span.Replace('ё', 'е')),
        "spanish" => Snowball<Stemmers.SpanishStemmer>(SpanishAnalyzer.DefaultStopSet),
        "swedish" => Snowball<Stemmers.SwedishStemmer>(SwedishAnalyzer.DefaultStopSet),
        "turkish" => Snowball<Stemmers.TurkishStemmer>(TurkishAnalyzer.DefaultStopSet),
        "arabic" => InPlace(static (text, length) => new ArabicStemmer().Stem(text, new ArabicNormalizer().Normalize(text, length))),
        "greek" => InPlace(StemGreek),
        "hindi" => InPlace(static (text, length) => new HindiStemmer().Stem(text, length)),
        "indonesian" => InPlace(static (text, length) => new IndonesianStemmer().Stem(text, length, stemDerivational: true)),
        _ => null,
    };

    private static Language Snowball<T>(
        IEnumerable<string> stopWords, Action<WordBuffer>? prepare = null, Action<WordBuffer>? finish = null)
        where T : SnowballProgram, new() => new(word =>
        {
            prepare?.Invoke(word);
            T stemmer = OfThread<T>.Stemmer;
            stemmer.SetCurrent(word.Span.ToArray(), word.Length);
            stemmer.Stem();
            word.Replace(0, stemmer.CurrentBuffer.AsSpan(0, stemmer.CurrentBufferLength));
            finish?.Invoke(word);
        }, stopWords);

    private static Language InPlace(Func<char[], int, int> stem) => new(word =>
    {
        char[] text = new char[word.Length + SpareCharacters];
        word.Span.CopyTo(text);
        word.Replace(0, text.AsSpan(0, stem(text, word.Length)));
    }, []);

    private static int StemGreek(char[] text, int length)
    {
        Translate(text, GreekMarked, GreekPlain);
        return new GreekStemmer().Stem(text, length);
    }

    // Later versions of the German algorithm give "Ergebnisse" the stem of "Ergebnis".
    private static void ShortenNiss(WordBuffer stem) => stem.Length -= stem.Span.EndsWith("niss") ? 1 : 0;

    private static void Translate(Span<char> text, string from, string to)
    {
        for (int i = 0; i < from.Length; i++)
            text.Replace(from[i], to[i]);
    }

    /// <summary>A Snowball stemmer has state, so each thread has its own.</summary>
    private static class OfThread<T>
        where T : new()
    {
        [ThreadStatic]
        private static T? s_stemmer;

        public static T Stemmer => s_stemmer ??= new T();
    }
}
