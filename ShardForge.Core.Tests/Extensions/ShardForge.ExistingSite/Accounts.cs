using Microsoft.AspNetCore.Identity.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Metadata;
using Microsoft.EntityFrameworkCore.Migrations;

namespace ShardForge.Tests.ExistingSite;

public sealed class Accounts(DbContextOptions<Accounts> options) : IdentityDbContext(options)
{
    /// <summary>The operations that <c>dotnet ef migrations add</c> would write down.</summary>
    [DbContext(typeof(Accounts))]
    [Migration("20260101000000_Identity")]
    public sealed class CreateSchema : Migration
    {
        protected override void Up(MigrationBuilder migrationBuilder)
        {
            using Accounts model = new(new DbContextOptionsBuilder<Accounts>().UseNpgsql().Options);
            migrationBuilder.Operations.AddRange(model.GetService<IMigrationsModelDiffer>()
                .GetDifferences(source: null, model.GetService<IDesignTimeModel>().Model.GetRelationalModel()));
        }
    }
}
