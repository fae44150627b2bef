using System.Globalization;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Types;

/// <summary>SQL runs on the threads of the application, whose culture must not show in an answer.</summary>
public sealed class HostCultureTests
{
    [Test]
    public async Task Numbers_are_read_and_written_the_same_in_every_culture()
    {
        // Swedish has this minus sign and a decimal comma. The culture is built here, since the tests run without ICU.
        CultureInfo culture = (CultureInfo)CultureInfo.InvariantCulture.Clone();
        (culture.NumberFormat.NegativeSign, culture.NumberFormat.NumberDecimalSeparator) = ("\u200E\u2212", ",");
        CultureInfo.CurrentCulture = culture;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        string answer = await node.RunAsync("""
            set intervalstyle = iso_8601; create sequence s increment -1; create table t (n numeric(3,-1) default 15::numeric(3,-1));
            insert into t default values returning n, pg_typeof(-1), -1.5::float8, interval '-1 day', (select increment from
                information_schema.sequences), (select format_type(atttypid, atttypmod) from pg_attribute where attrelid = 't'::regclass
                and attnum = 1)
            """);
        Assert.That(answer, Is.EqualTo("20|integer|-1.5|P-1D|-1|numeric(3,-1)"));
    }
}
