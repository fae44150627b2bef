using System.Reflection;
using System.Reflection.Metadata;
using System.Reflection.Metadata.Ecma335;
using System.Reflection.PortableExecutable;
using ShardForge.Tests.Architecture;

namespace ShardForge.Tests.Docs;

/// <summary>A user who searches docs/troubleshooting.md for an error message finds it, because the page quotes today's wording.</summary>
public sealed class TroubleshootingPageTests
{
    private static readonly ReferencePage s_page = new("../troubleshooting.md");

    private static readonly string[] s_literals = [.. Library.Assemblies.SelectMany(ReadStringLiterals)];

    [TestCase("A node does not open", 0)]
    [TestCase("A node does not serve or become ready", 0)]
    [TestCase("A client cannot connect", 1)]
    [TestCase("SQL errors", 1)]
    public void Every_quoted_message_is_in_the_library(string heading, int column)
    {
        // An ellipsis stands for a value that is inserted at run time.
        string[] quotes = [.. s_page.Rows(heading).SelectMany(row => ReferencePage.CodeIn(row[column])).SelectMany(Parts)];
        Assert.That(quotes, Is.Not.Empty);
        Assert.That(quotes.Where(static quote => !s_literals.Any(text => text.Contains(quote, StringComparison.Ordinal))), Is.Empty);

        static string[] Parts(string quote) => quote.Split('…');
    }

    private static List<string> ReadStringLiterals(Assembly assembly)
    {
        using PEReader file = new(File.OpenRead(assembly.Location));
        MetadataReader metadata = file.GetMetadataReader();
        List<string> literals = [];
        for (UserStringHandle at = MetadataTokens.UserStringHandle(1); !at.IsNil; at = metadata.GetNextHandle(at))
            literals.Add(metadata.GetUserString(at));
        return literals;
    }
}
