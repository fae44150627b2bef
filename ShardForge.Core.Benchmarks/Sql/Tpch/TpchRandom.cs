using System.Text;

namespace ShardForge.Benchmarks.Sql.Tpch;

/// <summary>Seeded random values for <see cref="TpchTables"/>. All ranges include both bounds.</summary>
internal sealed class TpchRandom(int seed)
{
    private const string Alphabet = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 ,";
    private const int ProseLength = 8 * 1024 * 1024;

    // The specification's sentences, with a shorter vocabulary. About one order in a hundred mentions special requests, as Q13 expects.
    private static readonly string[][] s_sentence =
    [
        "regular final ironic even bold special pending unusual express silent quiet careful close busy daring brave idle".Split(' '),
        "packages requests accounts deposits foxes ideas theodolites instructions dependencies excuses platelets courts".Split(' '),
        "sleep wake are cajole haggle nag use boost affix detect integrate maintain nod was lose solve thrash promise".Split(' '),
        "slyly carefully furiously quickly fluffily blithely quietly ruthlessly thinly closely doggedly daringly bravely".Split(' '),
        "about above across after against along among around at atop before behind beside between beyond by during".Split(' '),
        ["the"],
        "asymptotes dolphins multipliers sauternes warthogs frets dinos attainments patterns forges braids frays".Split(' '),
    ];

    private static readonly string s_prose = WriteProse();
    private readonly Random _random = new(seed);

    public int Next(int min, int max) => _random.Next(min, max + 1);

    public string Pick(string[] choices) => choices[_random.Next(choices.Length)];

    public string Letters(int lengthMin, int lengthMax) => _random.GetString(Alphabet, Next(lengthMin, lengthMax));

    /// <summary>Returns a comment, which is a piece of one long text that may start and end within a word.</summary>
    public string Text(int lengthMin, int lengthMax) =>
        s_prose.Substring(_random.Next(ProseLength - lengthMax), Next(lengthMin, lengthMax));

    private static string WriteProse()
    {
        TpchRandom random = new(0);
        StringBuilder prose = new(ProseLength);
        while (prose.Length < ProseLength)
            prose.AppendJoin(' ', s_sentence.Take(random.Next(0, 1) == 0 ? 4 : s_sentence.Length).Select(random.Pick)).Append(". ");
        return prose.ToString();
    }
}
