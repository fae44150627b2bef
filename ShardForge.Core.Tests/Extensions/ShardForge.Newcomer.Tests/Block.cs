using System.Net;
using System.Text.RegularExpressions;

namespace ShardForge.Tests.Newcomer;

/// <summary>A block of code on a page of the site.</summary>
/// <param name="Section">The anchor of the heading above it.</param>
/// <param name="Language">The language after its opening fence.</param>
/// <param name="Text">The code.</param>
/// <param name="FileName">The first file that the text since the last block or heading names, or null.</param>
internal sealed partial record Block(string Section, string Language, string Text, string? FileName)
{
    public static List<Block> Read(string html)
    {
        List<Block> blocks = [];
        string section = "";
        string? file = null;
        foreach (GroupCollection part in Part().Matches(html).Select(static match => match.Groups))
        {
            if (part["file"].Success)
            {
                file ??= part["file"].Value;
                continue;
            }

            if (part["section"].Success)
                section = part["section"].Value;
            else
                blocks.Add(new Block(section, part["language"].Value, WebUtility.HtmlDecode(part["text"].Value), file));
            file = null;
        }

        return blocks;
    }

    [GeneratedRegex(
        """<h2 id="(?<section>[^"]+)"|<code>(?<file>\w+\.(cs|json))</code>|<pre><code class="lang-(?<language>\w+)">(?<text>.*?)</code>""",
        RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Part();
}
